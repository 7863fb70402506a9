//! Mirrors: the CPU time of copying beside a follower and MirrorMaker 2, the lag, and the pause of a planned move.
//!
//! All brokers are Ottla with its default durability, so each of them flushes what it stores.

use std::path::Path as FilePath;

use self::link::Link;
use self::site::Site;
use crate::case::{Case, Measure, Path};
use crate::error::Result;
use crate::sample::{Metric, Sample, Target};
use crate::testbed::Testbed;

mod lag;
mod link;
mod load;
mod mirror_maker;
mod planned_move;
mod site;

/// The name of the side that needs a warm-up.
pub(crate) const MIRROR_MAKER: &str = "MirrorMaker 2";
const MIRROR: &str = "mirror";

/// The cases. With `jars`, one has MirrorMaker. `chosen` is the text of `--case`.
pub(crate) fn cases<'a>(
    like: &'a Testbed,
    program: &'a FilePath,
    jars: Option<&'a FilePath>,
    chosen: Option<&str>,
) -> Result<Vec<Case<'a>>> {
    let site = move || Site::new(like, program);
    let mirror = |work| (MIRROR, side(move || Link::mirror(site()?), work));
    let moving = |partitions| -> Vec<(_, Measure<'a>)> {
        let measure = move || planned_move::measure(&site()?, partitions);
        vec![(MIRROR, Box::new(measure))]
    };
    let follower = side(move || Link::follower(site()?), Link::copy);
    let mut cases = vec![case(
        "copying, beside a follower",
        vec![("follower", follower), mirror(Link::copy)],
        Some(Target::TimesRaw(1.3)),
    )];
    if let Some(jars) = jars {
        mirror_maker::check_jars(jars)?;
        let theirs = side(move || Link::mirror_maker(site()?, jars), Link::copy);
        cases.push(case(
            "copying, beside MirrorMaker 2",
            vec![(MIRROR_MAKER, theirs), mirror(Link::copy)],
            Some(Target::TimesRaw(0.5)),
        ));
    }
    cases.push(case(
        "lag at 500 batches a second",
        vec![mirror(lag::measure)],
        Some(Target::AtMost(Metric::P99, 100_000.0)),
    ));
    cases.push(case(
        "move of 1,000 partitions",
        moving(1000),
        Some(Target::AtMost(Metric::Millis, 10_000.0)),
    ));
    if chosen.is_some_and(|text| text.contains("10,000")) {
        cases.push(case("move of 10,000 partitions", moving(10_000), None));
    }
    Ok(cases)
}

/// Measures `work` on a link that is started for the first sample, so that a case that is not chosen costs nothing.
fn side<'a>(
    start: impl Fn() -> Result<Link<'a>> + 'a,
    work: fn(&mut Link<'a>) -> Result<Sample>,
) -> Measure<'a> {
    let mut link = None;
    Box::new(move || match &mut link {
        Some(link) => work(link),
        none => work(none.insert(start()?)),
    })
}

fn case<'a>(
    label: &str,
    sides: Vec<(&'static str, Measure<'a>)>,
    target: Option<Target>,
) -> Case<'a> {
    Case {
        path: Path::Mirroring,
        label: label.to_owned(),
        sides,
        targets: target.into_iter().collect(),
    }
}
