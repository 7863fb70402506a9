//! The page of a consumer group: its lag, members, offsets and last rebalances.

use ottla_protocol::declared::ottla_status::{GroupStatus, MemberStatus, OffsetStatus};

use super::curve;
use super::events::Events;
use super::figure::{Figure, number};
use super::groups::{behind, behind_text, lag_text, records, state};
use super::html::Html;
use super::layout::{fact, record_link, topic_link};
use super::table::{self, Column, Listing, Row};
use super::units::{counted, signed};
use crate::coordinator::group::group_type::GroupType;

const OFFSETS: &[Column<OffsetStatus>] = &[
    Column::text("topic", "Topic"),
    Column::number("partition", "Partition"),
    Column::number("committed", "Committed"),
    Column::number("end", "Next offset"),
    Column::number("lag", "Lag").sorted(|a, b| b.lag.cmp(&a.lag)),
    Column::number("behind", "Behind").sorted(|a, b| b.behind_ms.cmp(&a.behind_ms)),
    Column::text("client", "Client"),
];

const MEMBERS: &[Column<MemberStatus>] = &[
    Column::text("client", "Client id"),
    Column::text("address", "Address"),
    Column::number("partitions", "Partitions"),
    Column::text("member", "Member id"),
];

/// Write the page of a group whose coordinator has not answered. It has the parts of [`page`], which the script fills later.
pub(super) fn unknown(id: &str, html: &mut Html) {
    html.markup("<h1>").name(id).markup(
        "</h1><section id=\"facts\" data-live><p>This group is unknown at the moment: its coordinator does not answer.</p>\
         </section><section id=\"members\" data-live></section><section id=\"rows\" data-live></section>\
         <section id=\"events\" data-live></section>",
    );
}

/// Write the page.
pub(super) fn page(group: GroupStatus, events: &Events, listing: &Listing, html: &mut Html) {
    html.markup("<h1>")
        .name(&group.id)
        .markup(
            "</h1><section id=\"facts\" data-live><div class=\"tiles\"><div><h2>Lag</h2><strong>",
        )
        .text(lag_text(&group, |lag| {
            counted(lag as u64, "record", "records")
        }))
        .markup("</strong>");
    if group.is_lag_complete && !group.lacks_offsets {
        curve::large(&group.curve, "lag", records, html);
    }
    html.markup("</div></div><dl>");
    fact("Behind", html, |html| {
        html.text(behind_text(&group));
    });
    fact("State", html, |html| _ = html.text(state(&group)));
    fact("Protocol", html, |html| _ = html.text(&group.protocol));
    html.markup("</dl></section><section id=\"members\" data-live><h2>Members</h2>");
    match group.member_count {
        0 => _ = html.markup("<p>No consumer is connected.</p>"),
        all => member_table(&group.members, all, html),
    }
    partitions(group, listing, html.markup("</section>"));
    events.of_group(html.markup("<section id=\"events\" data-live>"));
    html.markup("</section>");
}

fn partitions(group: GroupStatus, listing: &Listing, html: &mut Html) {
    html.markup("<section id=\"rows\" data-live><h2>Partitions</h2>");
    if group.offsets.is_empty() {
        html.markup(match GroupType::parse(&group.protocol) {
            GroupType::Share => {
                "<p>This page does not show the progress of share groups.</p></section>"
            }
            _ => "<p>The group has not committed an offset yet.</p></section>",
        });
        return;
    }
    let selection = listing.select(group.offsets, OFFSETS);
    table::open(OFFSETS, Some(listing), html);
    for offset in &selection.rows {
        // Without a committed offset there is no lag.
        let if_committed = |text: String| match offset.committed {
            ..0 => "–".to_owned(),
            _ => text,
        };
        Row::new(OFFSETS, html)
            .cell(|html| topic_link(&offset.topic, html))
            .cell(|html| _ = html.text(offset.partition))
            .cell(|html| match offset.committed {
                ..0 => _ = html.markup("–"),
                committed => {
                    record_link(offset, html);
                    html.text(signed(committed)).markup("</a>");
                }
            })
            .value(&number(offset.end))
            .value(&if_committed(number(offset.lag)))
            .value(&if_committed(behind(
                Figure::of(offset.lag),
                offset.behind_ms,
            )))
            .cell(|html| {
                if let Some(client_id) = &offset.client_id {
                    html.name(client_id);
                }
            });
    }
    table::close(html);
    selection.pages(listing, html);
    html.markup("</section>");
}

/// The first of `all` members.
fn member_table(members: &[MemberStatus], all: i64, html: &mut Html) {
    table::open(MEMBERS, None, html);
    for member in members {
        Row::new(MEMBERS, html)
            .cell(|html| _ = html.name(&member.client_id))
            .cell(|html| _ = html.text(member.host.trim_start_matches('/')))
            .value(&signed(member.partitions))
            .cell(|html| {
                html.name(&member.id);
                if let Some(instance) = &member.instance {
                    html.markup(" (static: ").name(instance).markup(")");
                }
            });
    }
    table::close(html);
    let more = all - members.len() as i64;
    if more > 0 {
        html.markup("<p class=\"pages\">and ")
            .text(signed(more))
            .markup(" more</p>");
    }
}
