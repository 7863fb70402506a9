//! `ottla consume`: prints the records of topics, like `cat`, or with `--follow` like `tail -f`.

use clap::Args;

use super::connect::{self, ConnectArgs};
use super::escapes::unescape;
use super::exit::Exit;
use super::place::{self, Place};
use super::registry::RegistryArgs;
use format::{Format, Part};
use reading::consume;

mod format;
mod held_back;
mod reading;
mod subscription;

/// What to read, and how to print it.
#[derive(Args, Debug)]
pub(super) struct ConsumeArgs {
    #[command(flatten)]
    connect: ConnectArgs,
    /// Topics to consume
    #[arg(required_unless_present_any = ["flagged_topics", "patterns"])]
    topics: Vec<String>,
    /// Topic to consume, as in kcat and Kafka's tools; repeatable
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    flagged_topics: Vec<String>,
    /// Consume all non-internal topics whose full name matches this regular expression, such as 'orders-.*'; repeatable
    #[arg(long = "pattern", aliases = ["include", "whitelist"], value_name = "REGEX")]
    patterns: Vec<String>,
    /// Print only records whose key, value or headers contain this text. Case-insensitive; also matches JSON-escaped
    /// text. Use hex to search for bytes, such as 0x00ff
    #[arg(long, aliases = ["grep", "search"], value_name = "TEXT", allow_hyphen_values = true)]
    text: Option<String>,
    /// Print only records with exactly this key. A number also matches a binary int or long, and a UUID its 16 bytes.
    /// Use hex for other binary keys, such as 0x00ff
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Start position: `beginning` or `earliest`, `end` or `latest`, an offset, -N for the last N records per
    /// partition, or a time: 2026-01-31T12:30:00Z (UTC), @MILLISECONDS since the epoch, or relative, such as -2h
    #[arg(long, value_name = "PLACE", default_value = "beginning", allow_hyphen_values = true, value_parser = place::parse)]
    from: Place,
    /// Like --from, but also accepts kcat and rpk timestamps: s@MILLISECONDS and @SECONDS
    #[arg(short, long, value_name = "PLACE", conflicts_with = "from", allow_hyphen_values = true, value_parser = foreign_place)]
    offset: Option<Place>,
    /// The default; accepted for compatibility with Kafka's tools
    #[arg(long, hide = true, conflicts_with_all = ["from", "offset"])]
    from_beginning: bool,
    /// Exit after the last record, even with `--from end`, as in kcat
    #[arg(short, long, hide = true, conflicts_with = "follow")]
    exit: bool,
    /// With --follow: exit after this many milliseconds without a record, like kafka-console-consumer
    #[arg(long, value_name = "MS", requires = "follow")]
    timeout_ms: Option<u32>,
    /// Hide progress output
    #[arg(short, long)]
    quiet: bool,
    /// End position (exclusive), in the same formats as --from. With a time, stops before the first record at or after
    /// it. With --follow, waits until the position is reached
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = place::parse)]
    until: Option<Place>,
    /// Keep waiting for new records instead of exiting after the last one; implied by `--from end`. Topics and
    /// partitions created later are read from the beginning
    #[arg(short, long)]
    follow: bool,
    /// Exit after printing this many records
    #[arg(
        short = 'n',
        short_alias = 'c',
        long,
        alias = "num",
        value_name = "NUMBER"
    )]
    max_messages: Option<u64>,
    /// Consume only this partition; repeatable
    #[arg(
        short,
        long = "partition",
        alias = "partitions",
        value_name = "NUMBER",
        value_delimiter = ','
    )]
    partitions: Vec<i32>,
    /// Join this consumer group and resume from its committed offsets, sharing partitions with its other members.
    /// --from applies only to partitions with no committed offset
    #[arg(
        short,
        short_alias = 'G',
        long,
        value_name = "NAME",
        conflicts_with = "partitions"
    )]
    group: Option<String>,
    /// Print the key before the value, separated by this text; \t is a tab
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = template_text)]
    key_separator: Option<TemplateText>,
    /// Print one JSON object per record, in the format that `ottla produce --json` accepts
    #[arg(long, short_alias = 'J', conflicts_with_all = ["key_separator", "format", "null", "delimiter"])]
    json: bool,
    /// Output template: %s value, %k key, %h headers, %T timestamp, %t topic, %p partition, %o offset, %S value size,
    /// %K key size, \n newline, \t tab
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["key_separator", "delimiter"], value_parser = Format::parse)]
    format: Option<Format>,
    /// Text to print for a null key or value; empty by default
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    null: String,
    /// Text to print after each record; a newline by default
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = template_text)]
    delimiter: Option<TemplateText>,
    /// Include records from open and aborted transactions (read_uncommitted)
    #[arg(long)]
    uncommitted: bool,
    /// Exit 0 even if records are missing from the output, for example behind an open transaction
    #[arg(long)]
    allow_partial: bool,
    /// Decode schema-encoded keys and values to JSON for output and search; implied by --schema-registry
    #[arg(long)]
    decode: bool,
    /// Decode schema-encoded keys and values for search only, and print them as stored
    #[arg(long, conflicts_with = "decode")]
    search_decoded: bool,
    #[command(flatten)]
    registry: RegistryArgs,
}

#[derive(Clone, Debug)]
struct TemplateText(Vec<u8>);

fn template_text(text: &str) -> Result<TemplateText, String> {
    unescape(text).map(TemplateText)
}

/// Runs the command.
pub(super) fn run(args: &ConsumeArgs) -> Exit {
    connect::run(&args.connect, async |client| consume(&client, args).await)
}

/// A place as kcat, rpk and Kafka's console consumer take it after `-o` or `--offset`.
fn foreign_place(text: &str) -> Result<Place, String> {
    // rpk takes seconds as well, and knows them by their ten digits.
    let is_seconds =
        |time: &str| time.len() == 10 && time.bytes().all(|byte| byte.is_ascii_digit());
    match text {
        "stored" => Err("--group NAME continues where a group has stopped".to_owned()),
        _ if text.strip_prefix('@').is_some_and(is_seconds) => place::parse(&format!("{text}000")),
        _ if text.starts_with("s@") => place::parse(&text[1..]),
        _ if text.starts_with('@') => place::parse(text),
        _ => place::parse(text)
            .map_err(|reason| format!("{reason}. The end of a range comes after --until")),
    }
}

fn format(args: &ConsumeArgs) -> Format {
    if args.json {
        return Format::Json;
    }
    if let Some(format) = &args.format {
        return format.clone();
    }
    let key = args.key_separator.iter();
    let key = key.flat_map(|text| [Part::Key, Part::Text(text.0.clone())]);
    let delimiter = args
        .delimiter
        .as_ref()
        .map_or(b"\n".to_vec(), |text| text.0.clone());
    let value = [Part::Value, Part::Text(delimiter)];
    Format::Template(key.chain(value).collect())
}
