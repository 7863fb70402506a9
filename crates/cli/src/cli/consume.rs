//! `ottla consume`: prints the records of topics, like `cat`, or with `--follow` like `tail -f`.

use clap::Args;

use super::connect::{self, ConnectArgs};
use super::escapes::unescape;
use super::exit::Exit;
use super::place::Place;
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
    /// Names of topics
    #[arg(required_unless_present_any = ["flagged_topics", "patterns"])]
    topics: Vec<String>,
    /// Another way to name a topic, as in kcat and Kafka's tools; repeatable
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    flagged_topics: Vec<String>,
    /// Read all topics whose whole name matches this regular expression, such as 'orders-.*'. Internal topics are left
    /// out. Repeatable
    #[arg(long = "pattern", aliases = ["include", "whitelist"], value_name = "REGEX")]
    patterns: Vec<String>,
    /// Print only records whose key, value or headers contain this text. The search ignores case, and also finds the
    /// text if it is written with JSON escapes. To search for bytes, give them in hexadecimal, such as 0x00ff
    #[arg(long, aliases = ["grep", "search"], value_name = "TEXT", allow_hyphen_values = true)]
    text: Option<String>,
    /// Print only records with exactly this key. A number also matches a key that is a binary long or int. A UUID also
    /// matches its 16 bytes. To match other bytes, give them in hexadecimal, such as 0x00ff
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    key: Option<String>,
    /// Where to start reading: `beginning` or `earliest`, `end` or `latest`, an offset, -N for the last N records of each
    /// partition, or a time. Give a time as 2026-01-31T12:30:00Z (UTC), as @MILLISECONDS since the epoch, or relative to
    /// now, such as -2h
    #[arg(long, value_name = "PLACE", default_value = "beginning", allow_hyphen_values = true, value_parser = Place::parse)]
    from: Place,
    /// The same as --from, but also accepts the times of kcat and rpk: s@MILLISECONDS and @SECONDS
    #[arg(short, long, value_name = "PLACE", conflicts_with = "from", allow_hyphen_values = true, value_parser = foreign_place)]
    offset: Option<Place>,
    /// The default; accepted for those who know it from Kafka's tools
    #[arg(long, hide = true, conflicts_with_all = ["from", "offset"])]
    from_beginning: bool,
    /// End after the last record, also with `--from end`, as kcat does with this flag
    #[arg(short, long, hide = true, conflicts_with = "follow")]
    exit: bool,
    /// With --follow: end when no record has come for this many milliseconds, as Kafka's console consumer does
    #[arg(long, value_name = "MS", requires = "follow")]
    timeout_ms: Option<u32>,
    /// Do not show progress
    #[arg(short, long)]
    quiet: bool,
    /// Where to stop reading; takes the same values as --from. The command stops before this offset, or before the
    /// first record whose timestamp is this time or later. With --follow, it waits for an offset or a time that has not
    /// been reached yet
    #[arg(long, value_name = "PLACE", allow_hyphen_values = true, value_parser = Place::parse)]
    until: Option<Place>,
    /// Wait for new records instead of exiting after the last one. `--from end` implies this option. The command reads
    /// topics and partitions that are created later from their beginning
    #[arg(short, long)]
    follow: bool,
    /// Exit after printing this number of records
    #[arg(
        short = 'n',
        short_alias = 'c',
        long,
        alias = "num",
        value_name = "NUMBER"
    )]
    max_messages: Option<u64>,
    /// Read only this partition; repeatable
    #[arg(
        short,
        long = "partition",
        alias = "partitions",
        value_name = "NUMBER",
        value_delimiter = ','
    )]
    partitions: Vec<i32>,
    /// Read as a member of this consumer group. The command shares the partitions with the other members, and starts at
    /// the group's committed offsets. --from applies only to partitions without a committed offset
    #[arg(
        short,
        short_alias = 'G',
        long,
        value_name = "NAME",
        conflicts_with = "partitions"
    )]
    group: Option<String>,
    /// Print the key before the value, with this text between them. \t is a tab
    #[arg(short = 'K', long, value_name = "TEXT", value_parser = template_text)]
    key_separator: Option<TemplateText>,
    /// Print one JSON object per record, which `ottla produce --json` reads
    #[arg(long, short_alias = 'J', conflicts_with_all = ["key_separator", "format", "null", "delimiter"])]
    json: bool,
    /// Template for a record: %s value, %k key, %h headers, %T timestamp, %t topic, %p partition, %o offset, %S and %K
    /// sizes of value and key, \n line feed, \t tab
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["key_separator", "delimiter"], value_parser = Format::parse)]
    format: Option<Format>,
    /// Text for a null key or value; the default is nothing
    #[arg(
        long,
        value_name = "TEXT",
        default_value = "",
        hide_default_value = true
    )]
    null: String,
    /// Text after each record; the default is a line feed
    #[arg(short = 'D', long, value_name = "TEXT", value_parser = template_text)]
    delimiter: Option<TemplateText>,
    /// Also print records of transactions that are open or aborted
    #[arg(long)]
    uncommitted: bool,
    /// Print and search keys and values that have a schema as JSON. --schema-registry implies this option
    #[arg(long)]
    decode: bool,
    /// Search keys and values that have a schema as JSON, but print them as they are stored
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
        _ if text.strip_prefix('@').is_some_and(is_seconds) => Place::parse(&format!("{text}000")),
        _ if text.starts_with("s@") => Place::parse(&text[1..]),
        _ => Place::parse(text)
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
