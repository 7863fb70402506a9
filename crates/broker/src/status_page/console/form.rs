//! Shows the form of an action, and carries it out.

use hyper::StatusCode;
use maud::{Markup, html};

use super::actions::{About, Action, Guard, previewed_reset};
use super::command_line::CommandLine;
use super::fields::{Field, Kind, Values};
use super::lists::{self, alert};
use super::session::{Answer, Session};
use super::tickets::Tickets;
use crate::status_page::layout::{group_link, topic_link};
use crate::status_page::table::Column;
use crate::status_page::url::parameter;
use crate::telemetry::http::html::link;

const TYPED_NAME: Field = Field(
    "confirmation",
    Kind::Required,
    "To confirm, type its name",
    "",
);
const PREVIEW: &[Column<Vec<String>>] = &[
    Column::text("group", "Group"),
    Column::text("topic", "Topic"),
    Column::number("partition", "Partition"),
    Column::number("committed", "Committed"),
    Column::number("new", "New offset"),
];

struct Form<'a> {
    session: &'a Session,
    tickets: &'a Tickets,
    action: &'a Action,
    values: Values,
}

/// What a page has besides the form.
enum State {
    New,
    /// Only its command was asked for. It keeps its ticket.
    Unsent,
    Previewed(CommandLine, Vec<Vec<String>>),
    Refused(String),
}

/// Blocks. `posted` is the body of a POST.
pub(super) fn answer(
    session: &Session,
    tickets: &Tickets,
    action: &Action,
    query: &str,
    posted: Option<&[u8]>,
) -> Answer {
    // A link can say what a form is about, but cannot fill it in.
    let mut values = posted.map(Values::of).unwrap_or_default();
    for name in action.about.parameters() {
        values.set(name, parameter(query, name).unwrap_or_default());
    }
    if posted.is_none()
        && let Err(reason) = action.about.fill(session, &mut values)
    {
        return session.page(
            StatusCode::NOT_FOUND,
            "/topics",
            "Not found",
            &alert(&reason),
        );
    }
    let mut form = Form {
        session,
        tickets,
        action,
        values,
    };
    match posted {
        None => form.page(&State::New),
        Some(_) if form.values.has("only-command") => form.page(&State::Unsent),
        Some(_) => form
            .send()
            .unwrap_or_else(|reason| form.page(&State::Refused(reason))),
    }
}

/// The page to which a form leads, so that a reload does not send it again.
pub(super) fn done(session: &Session, tickets: &Tickets, query: &str) -> Answer {
    let ticket = parameter(query, "ticket")
        .and_then(|id| tickets.find(session.visitor.principal.name(), &id));
    let Some(Ok((sentence, result))) = ticket.and_then(|it| it.outcome()) else {
        let reason = "this node does not know the result of that form";
        return session.page(StatusCode::NOT_FOUND, "", "Not found", &alert(reason));
    };
    let content = html! {
        @if parameter(query, "repeated").is_some() {
            h1 { "Already sent" }
            p.state role="status" {
                "This form was carried out when you first sent it, and is not repeated. To do it again, open the form anew."
            }
        } @else {
            h1 { "Done" }
            p.state.good role="status" { (sentence) }
        }
        p { a.button #result href=(result) autofocus { "Show the result" } }
    };
    session.page(StatusCode::OK, "", "Done", &content)
}

impl Form<'_> {
    fn user(&self) -> &str {
        self.session.visitor.principal.name()
    }

    /// The topic or the group.
    fn name(&self) -> &str {
        self.action
            .about
            .parameters()
            .first()
            .map_or("", |it| self.values.exact(it))
    }

    fn send(&mut self) -> Result<Answer, String> {
        let (session, action, values) = (self.session, self.action, &self.values);
        let ticket = self.tickets.find(self.user(), values.get("ticket")).ok_or(
            "this form has expired, or is from another node. Check that it was not carried out before, and send it again",
        )?;
        let typed = (action.command)(values)?;
        let line = match action.guard {
            Guard::TypedName if values.get("confirmation") != self.name().trim() => {
                return Err("the name that you have typed differs".to_owned());
            }
            Guard::None | Guard::TypedName => typed,
            Guard::Preview => {
                let reset = previewed_reset(values);
                if !(values.has("execute") && ticket.has_previewed([&typed, &reset])) {
                    return self.preview(typed);
                }
                reset
            }
        };
        let mut is_repeated = true;
        ticket.spend(&line, || {
            is_repeated = false;
            action.about.check(session, values)?;
            session
                .run(&line)
                .map(|_| (action.done, (action.result)(values)))
        })?;
        let done = link("/console/done").with("ticket", &ticket.id);
        Ok(Answer::SeeOther(if is_repeated {
            done.with("repeated", 1)
        } else {
            done
        }))
    }

    fn preview(&mut self, line: CommandLine) -> Result<Answer, String> {
        let rows = self.session.run(&line)?.rows;
        let offsets = rows.iter().filter_map(|row| match &row[..] {
            [_, topic, partition, _, new] => Some(format!("{topic}:{partition}={new}")),
            _ => None,
        });
        self.values
            .set("previewed", offsets.collect::<Vec<_>>().join(","));
        Ok(self.page(&State::Previewed(line, rows)))
    }

    fn page(&self, state: &State) -> Answer {
        let Self {
            session,
            action,
            values,
            ..
        } = self;
        let (status, ticket) = match state {
            State::New => (StatusCode::OK, self.tickets.issue(self.user(), None)),
            State::Unsent => (StatusCode::OK, values.get("ticket").to_owned()),
            State::Previewed(line, _) => (
                StatusCode::OK,
                self.tickets
                    .issue(self.user(), Some([line, &previewed_reset(values)])),
            ),
            State::Refused(_) => (
                StatusCode::UNPROCESSABLE_ENTITY,
                self.tickets.issue(self.user(), None),
            ),
        };
        let typed_name = (action.guard == Guard::TypedName).then_some(&TYPED_NAME);
        let fields = typed_name.into_iter().chain(action.fields);
        let fields = fields.filter(|it| it.1 != Kind::Schema || session.schemas.is_some());
        let command = match state {
            State::Previewed(..) => Ok(previewed_reset(values)),
            _ => (action.command)(values),
        };
        let content = html! {
            (self.heading())
            @if let State::Refused(reason) = state { (alert(reason)) }
            form.action method="post" {
                @if !action.explanation.is_empty() { p { (action.explanation) } }
                @for (number, field) in fields.enumerate() { (field.render(values, number == 0)) }
                @for name in ["id", "previewed"] { input type="hidden" name=(name) value=(values.get(name)); }
                input type="hidden" name="ticket" value=(ticket);
                p.actions {
                    @if action.guard == Guard::Preview {
                        button.button.plain #send { "Preview" }
                    } @else {
                        button.button.danger[action.guard == Guard::TypedName] #send { (action.title) }
                    }
                    noscript { button name="only-command" value="on" formnovalidate { "Show the command" } }
                }
                @if let State::Previewed(_, rows) = state {
                    (lists::table(PREVIEW, rows))
                    p { button.button.danger #execute name="execute" value="on" { (action.title) } }
                }
            }
            h2 { "The same as a command" }
            pre #command {
                @match command {
                    Ok(line) => { (line) }
                    Err(_) => { "# Complete the form first." }
                }
            }
        };
        let section = if action.about == About::Group {
            "/groups"
        } else {
            "/topics"
        };
        session.page(status, section, action.title, &content)
    }

    fn heading(&self) -> Markup {
        let (about, values) = (self.action.about, &self.values);
        html! {
            h1 {
                @match about {
                    About::Cluster => {}
                    About::Topic | About::Record => { (topic_link(self.name())) " / " }
                    About::Group => { (group_link(self.name())) " / " }
                }
                (self.action.title)
            }
            @if about == About::Record {
                p { "The record at offset " (values.get("offset")) " of partition " (values.get("partition")) "." }
            }
        }
    }
}
