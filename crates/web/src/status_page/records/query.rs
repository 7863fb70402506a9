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

use ottla_client::place::Place;

use super::scan::Direction;
use crate::listener::html::{Link, link};
use crate::status_page::units::without_grouping;
use crate::status_page::url::parameter;

/// Maximum number of partitions that are read together. Their offsets have to fit into a link.
pub(super) const MAX_PARTITIONS: usize = 500;

/// The parameters as they were typed, so that the form can show them again.
#[derive(Debug, Default)]
pub(crate) struct Query {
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
    pub(crate) fn from_query_string(query: &str) -> Self {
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

    /// Whether the list updates itself; `None` if it cannot, because it does not show the newest records.
    pub(super) fn follows(&self) -> Option<bool> {
        (self.page.is_none() && self.from.is_empty()).then_some(self.follow)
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
        match self.from.as_str() {
            "" => Ok(Place::End),
            from => Place::parse(&without_grouping(from))
                .map_err(|reason| format!("Cannot begin at {from}: {reason}.")),
        }
    }

    /// `url` with the parameters of the search.
    pub(super) fn search(&self, url: Link) -> Link {
        let parameters = [
            ("partition", &self.partition),
            ("from", &self.from),
            ("key", &self.key),
            ("text", &self.text),
        ];
        let given = parameters
            .into_iter()
            .filter(|(_, value)| !value.is_empty());
        given.fold(url, |url, (name, value)| url.with(name, value))
    }

    /// The options with which `ottla consume` does the same search in a topic with `count` partitions.
    pub(crate) fn options(&self, count: usize) -> Result<[(&'static str, String); 4], String> {
        let partitions = self
            .partitions(count)?
            .filter(|_| !self.partition.is_empty());
        let partitions: Vec<_> = partitions.map(|it| it.to_string()).collect();
        // The page goes back from the end, so it covers the whole topic.
        let from = (self.place()? != Place::End).then(|| without_grouping(&self.from));
        Ok([
            ("partition", partitions.join(",")),
            ("from", from.unwrap_or_default()),
            ("key", self.key.clone()),
            ("text", self.text.clone()),
        ])
    }

    /// The address of the page that continues at `offsets`.
    pub(super) fn url(&self, direction: Direction, offsets: &[i64]) -> Link {
        let offsets: Vec<_> = offsets.iter().map(i64::to_string).collect();
        let name = match direction {
            Direction::Older => "older",
            Direction::Newer => "newer",
        };
        self.search(link("")).with(name, offsets.join("."))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Offset;

    use super::*;

    #[test]
    fn a_link_asks_for_the_same() {
        let query = Query::from_query_string("partition=0-1&from=1,234&key=+a%26%22&text=%3Cb%3E");
        assert_eq!(query.place(), Ok(Place::Offset(Offset(1234))));
        let next = Query::from_query_string(&query.url(Direction::Newer, &[7, 0]).as_str()[1..]);
        assert_eq!((next.key.as_str(), next.text.as_str()), (" a&\"", "<b>"));
        assert_eq!(next.partitions(5), Ok(0..2));
        assert_eq!(next.page, Some((Direction::Newer, vec![7, 0])));
    }

    #[test]
    fn partitions_are_limited() {
        assert_eq!(Query::from_query_string("").partitions(2000), Ok(0..500));
        assert_eq!(
            Query::from_query_string("partition=1999").partitions(2000),
            Ok(1999..2000)
        );
        for bad in [
            "partition=2000",
            "partition=-1",
            "partition=0-500",
            "offset=1",
        ] {
            assert!(
                Query::from_query_string(bad).partitions(2000).is_err(),
                "{bad}"
            );
        }
        assert!(Query::from_query_string("from=1,5").place().is_err());
    }
}
