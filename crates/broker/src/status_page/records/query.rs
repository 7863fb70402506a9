//! What the query string asks of the page of records.
//!
//! | parameter | value |
//! |---|---|
//! | `partition` | `3`, `500-999`, or nothing for all |
//! | `from` | a [`Place`], from which on the oldest record comes first; without it the newest does |
//! | `key`, `text` | the filter |
//! | `older`, `newer` | where another page has ended: an offset for each partition, with dots between them |
//! | `follow` | with any value, the list of the newest records updates itself |
//! | `offset` | one record of `partition`, in full |

use std::ops::Range;

use super::scan::Direction;
use crate::client::place::Place;
use crate::status_page::html::Html;
use crate::status_page::url::parameter;

/// Maximum number of partitions that are read together. Their offsets have to fit into a link.
pub(super) const MAX_PARTITIONS: usize = 500;

/// The parameters as they were typed, so that the form can show them again.
#[derive(Debug, Default)]
pub(super) struct Query {
    pub(super) partition: String,
    pub(super) from: String,
    pub(super) key: String,
    pub(super) text: String,
    pub(super) offset: String,
    /// Whether the list is to update itself.
    follow: bool,
    /// Where to continue.
    pub(super) page: Option<(Direction, Vec<i64>)>,
}

impl Query {
    pub(super) fn of(query: &str) -> Self {
        let text = |name| parameter(query, name).unwrap_or_default();
        let trimmed = |name| text(name).trim().to_owned();
        let (partition, offset) = (trimmed("partition"), trimmed("offset"));
        if !offset.is_empty() {
            return Self {
                partition,
                offset,
                ..Self::default()
            };
        }
        let page = |name, direction| {
            let offsets = parameter(query, name)?;
            let offsets = offsets
                .split('.')
                .map(|one| one.parse::<i64>().unwrap_or(0));
            Some((direction, offsets.collect::<Vec<_>>()))
        };
        Self {
            partition,
            from: trimmed("from"),
            key: text("key"),
            text: trimmed("text"),
            offset,
            follow: !text("follow").is_empty(),
            page: page("older", Direction::Older).or_else(|| page("newer", Direction::Newer)),
        }
    }

    /// Whether the list updates itself; `None` if it cannot. A search would run again and again.
    pub(super) fn follows(&self) -> Option<bool> {
        let is_newest = self.page.is_none()
            && [&self.from, &self.key, &self.text]
                .iter()
                .all(|it| it.is_empty());
        is_newest.then_some(self.follow)
    }

    /// Whether the list begins at one certain record.
    pub(super) fn names_record(&self) -> bool {
        let is_one = self.partition.parse::<u32>().is_ok();
        is_one && self.page.is_none() && matches!(self.place(), Ok(Place::Offset(_)))
    }

    /// The partitions to read, of a topic with `count`.
    pub(super) fn partitions(&self, count: usize) -> Result<Range<i32>, String> {
        let text = self.partition.as_str();
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let range = match (first.parse::<usize>(), last.parse::<usize>()) {
            _ if text.is_empty() => 0..count.min(MAX_PARTITIONS),
            (Ok(first), Ok(last)) if first <= last && last < count => first..last + 1,
            _ => {
                return Err(format!(
                    "There is no partition {text}: this topic has {count}, from 0."
                ));
            }
        };
        if range.len() > MAX_PARTITIONS {
            return Err(format!(
                "At most {MAX_PARTITIONS} partitions are read together."
            ));
        }
        if range.len() > 1 && !self.offset.is_empty() {
            return Err("An offset needs a partition.".to_owned());
        }
        let index = |index| i32::try_from(index).unwrap_or(i32::MAX);
        Ok(index(range.start)..index(range.end))
    }

    /// Where the first page begins.
    pub(super) fn place(&self) -> Result<Place, String> {
        if !self.offset.is_empty() {
            let place = Place::parse(&self.offset).ok();
            let place = place.filter(|place| matches!(place, Place::Offset(_)));
            return place.ok_or_else(|| format!("{} is not an offset.", self.offset));
        }
        // The pages group the digits of offsets, and people copy them.
        let digits = self.from.replace(',', "");
        let mut groups = self.from.split(',').skip(1);
        let text = match digits.parse::<i64>().is_ok() && groups.all(|group| group.len() == 3) {
            _ if self.from.is_empty() => return Ok(Place::End),
            true => &digits,
            false => &self.from,
        };
        Place::parse(text).map_err(|reason| format!("Cannot begin at {}: {reason}.", self.from))
    }

    /// Write the address of the page that continues at `offsets`.
    pub(super) fn link(&self, direction: Direction, offsets: &[i64], html: &mut Html) {
        html.markup("?");
        for (name, value) in [
            ("partition=", &self.partition),
            ("from=", &self.from),
            ("key=", &self.key),
            ("text=", &self.text),
        ] {
            if !value.is_empty() {
                html.markup(name).url_part(value).markup("&amp;");
            }
        }
        html.markup(match direction {
            Direction::Older => "older",
            Direction::Newer => "newer",
        });
        for (number, offset) in offsets.iter().enumerate() {
            html.markup(if number == 0 { "=" } else { "." })
                .text(offset);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Offset;

    use super::*;

    #[test]
    fn a_link_asks_for_the_same() {
        let query = Query::of("partition=0-1&from=1,234&key=+a%26%22&text=%3Cb%3E");
        assert_eq!(query.place(), Ok(Place::Offset(Offset(1234))));
        let mut html = Html::default();
        query.link(Direction::Newer, &[7, 0], &mut html);
        let next = Query::of(&html.finish()[1..].replace("&amp;", "&"));
        assert_eq!((next.key.as_str(), next.text.as_str()), (" a&\"", "<b>"));
        assert_eq!(next.partitions(5), Ok(0..2));
        assert_eq!(next.page, Some((Direction::Newer, vec![7, 0])));
    }

    #[test]
    fn partitions_are_limited() {
        assert_eq!(Query::of("").partitions(2000), Ok(0..500));
        assert_eq!(Query::of("partition=1999").partitions(2000), Ok(1999..2000));
        for bad in [
            "partition=2000",
            "partition=-1",
            "partition=0-500",
            "offset=1",
        ] {
            assert!(Query::of(bad).partitions(2000).is_err(), "{bad}");
        }
        assert!(Query::of("from=1,5").place().is_err());
    }
}
