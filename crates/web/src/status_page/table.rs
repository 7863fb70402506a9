//! Tables that are sorted, filtered and paged by parameters of the URL, so that they need no JavaScript.
//!
//! On narrow screens the style sheet shows each row as a card, with the column's title beside each value.

use std::cmp::Ordering;

use maud::{Html, html};

use super::units::count;
use super::url::parameter;
use crate::listener::html::{Link, link};

/// Number of rows on a page.
pub(crate) const ROWS: usize = 100;

/// A column of a table with rows of type `T`.
pub(crate) struct Column<T: 'static> {
    /// Name in the query string.
    pub(crate) key: &'static str,
    /// Title.
    pub(crate) title: &'static str,
    /// Whether the values are numbers, which are aligned to the right.
    pub(crate) is_number: bool,
    /// The order in which people want to see the rows first: names from A, numbers from the largest. `None` if the table
    /// cannot be sorted by this column.
    pub(crate) order: Option<fn(&T, &T) -> Ordering>,
}

impl<T> Column<T> {
    /// A column with text.
    pub(crate) const fn text(key: &'static str, title: &'static str) -> Self {
        Self {
            key,
            title,
            is_number: false,
            order: None,
        }
    }

    /// A column with numbers.
    pub(crate) const fn number(key: &'static str, title: &'static str) -> Self {
        Self {
            is_number: true,
            ..Self::text(key, title)
        }
    }

    /// The same column, by which the table can be sorted.
    pub(crate) const fn sorted(self, order: fn(&T, &T) -> Ordering) -> Self {
        Self {
            order: Some(order),
            ..self
        }
    }
}

/// Which rows of a table to show, from the query string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Listing {
    /// Text that the names must contain, in any case.
    pub(crate) filter: String,
    lowercase_filter: String,
    /// Key of the column to sort by.
    sort: String,
    is_reversed: bool,
    from: usize,
    /// The further filters of this table, with their values.
    fields: Vec<(&'static Field, String)>,
}

/// A filter that only some tables have.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// Name in the query string.
    pub(crate) key: &'static str,
    pub(crate) label: &'static str,
    pub(crate) example: &'static str,
}

/// The rows to show.
pub(crate) struct Selection<T> {
    pub(crate) rows: Vec<T>,
    /// Index of the first of them.
    from: usize,
    /// Number of rows that match the filter.
    matching: usize,
}

impl Listing {
    /// Read the query string. What is not understood is ignored.
    pub(crate) fn from_query_string(query: &str) -> Self {
        let sort = parameter(query, "sort").unwrap_or_default();
        let from = parameter(query, "from").and_then(|from| from.parse().ok());
        let filter = parameter(query, "q").unwrap_or_default();
        Self {
            lowercase_filter: filter.to_lowercase(),
            filter,
            is_reversed: sort.starts_with('-'),
            sort: sort.trim_start_matches('-').to_owned(),
            from: from.unwrap_or(0),
            fields: Vec::new(),
        }
    }

    /// As [`Self::from_query_string`], for a table with further filters.
    pub(crate) fn with_fields(query: &str, fields: &'static [Field]) -> Self {
        let value = |field: &Field| parameter(query, field.key).unwrap_or_default();
        Self {
            fields: fields.iter().map(|it| (it, value(it))).collect(),
            ..Self::from_query_string(query)
        }
    }

    /// What the user has entered in a field, if anything.
    pub(crate) fn value(&self, field: &Field) -> Option<&str> {
        let (_, value) = self.fields.iter().find(|(known, _)| *known == field)?;
        Some(value.trim()).filter(|it| !it.is_empty())
    }

    /// Whether a name matches the filter.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.filter.is_empty() || name.to_lowercase().contains(&self.lowercase_filter)
    }

    /// Whether it neither sorts the rows, nor filters them by anything but their names.
    pub(super) fn is_plain(&self) -> bool {
        self.sort.is_empty() && self.fields.iter().all(|(it, _)| self.value(it).is_none())
    }

    /// Sort `rows`, which are in the order for equal values, and take those of this page.
    pub(crate) fn select<T>(&self, mut rows: Vec<T>, columns: &[Column<T>]) -> Selection<T> {
        if let Some(order) = self.column(columns).and_then(|column| column.order) {
            rows.sort_by(|a, b| match self.is_reversed {
                true => order(b, a),
                false => order(a, b),
            });
        }
        let matching = rows.len();
        let from = self.from.min(matching.saturating_sub(1));
        Selection {
            rows: rows.into_iter().skip(from).take(ROWS).collect(),
            from,
            matching,
        }
    }

    fn column<'a, T>(&self, columns: &'a [Column<T>]) -> Option<&'a Column<T>> {
        columns.iter().find(|column| column.key == self.sort)
    }

    /// The form with the filter. `what` names the rows.
    pub(crate) fn form<T>(&self, what: &str, columns: &[Column<T>]) -> Html {
        html! {
            form role="search" {
                label { "Filter " input type="search" name="q" value=(self.filter) placeholder=(what) autocomplete="off"; }
                @for (field, value) in &self.fields {
                    " " label { (field.label) " " input name=(field.key) value=(value) placeholder=(field.example) size=(field.example.len().max(6)) autocomplete="off"; }
                }
                @if !columns.is_empty() {
                    " " label {
                        "sorted by "
                        select name="sort" {
                            @for column in columns.iter().filter(|column| column.order.is_some()) {
                                @let is_current = column.key == self.sort;
                                option value=(sort_key(column.key, is_current && self.is_reversed)) selected[is_current] {
                                    (column.title.to_lowercase())
                                }
                            }
                        }
                    }
                }
                " " button { "Show" }
            }
        }
    }

    /// The same list in another order, or another page of it.
    fn url(&self, sort: &str, is_reversed: bool, from: usize) -> Link {
        let mut url = link("")
            .with("q", &self.filter)
            .with("sort", sort_key(sort, is_reversed));
        for (field, value) in self.fields.iter().filter(|(_, value)| !value.is_empty()) {
            url = url.with(field.key, value);
        }
        if from > 0 {
            url.with("from", from)
        } else {
            url
        }
    }
}

fn sort_key(column: &str, is_reversed: bool) -> String {
    format!("{}{column}", if is_reversed { "-" } else { "" })
}

/// The cells of a row, from text and markup.
macro_rules! cells {
    ($($cell:expr),* $(,)?) => {
        vec![$(maud::ToHtml::to_html(&$cell)),*]
    };
}
pub(crate) use cells;

/// A table. With a `listing`, the titles are links that sort it. Cells beyond the last column are left out.
pub(crate) fn render<T>(
    columns: &[Column<T>],
    listing: Option<&Listing>,
    rows: impl Iterator<Item = Vec<Html>>,
) -> Html {
    html! {
        table {
            thead { tr { @for column in columns { (title(column, listing)) } } }
            tbody {
                @for row in rows {
                    tr {
                        @for (column, cell) in columns.iter().zip(row) {
                            td data-title=(column.title) class=[column.is_number.then_some("number")] { (cell) }
                        }
                    }
                }
            }
        }
    }
}

fn title<T>(column: &Column<T>, listing: Option<&Listing>) -> Html {
    let current = listing.filter(|listing| listing.sort == column.key);
    // Numbers are first sorted from the largest.
    let order = current.map(|current| match current.is_reversed == column.is_number {
        true => "ascending",
        false => "descending",
    });
    let reverses = current.is_some_and(|current| !current.is_reversed);
    html! {
        th scope="col" class=[column.is_number.then_some("number")] aria-sort=[order] {
            @match listing.filter(|_| column.order.is_some()) {
                Some(listing) => { a href=(listing.url(column.key, reverses, 0)) { (column.title) } }
                None => { (column.title) }
            }
        }
    }
}

impl<T> Selection<T> {
    /// The same page, with one of `rows` in the place of each of its own.
    pub(super) fn with_rows<U>(self, rows: Vec<U>) -> Selection<U> {
        Selection {
            rows,
            from: self.from,
            matching: self.matching,
        }
    }

    /// Which rows these are, with links to the others if there are any.
    pub(crate) fn pages(&self, listing: &Listing) -> Html {
        let end = self.from + self.rows.len();
        let page = |from| listing.url(&listing.sort, listing.is_reversed, from);
        html! {
            @if self.matching > self.rows.len() {
                p.pages {
                    (count(self.from as u64 + 1)) "–" (count(end as u64)) " of " (count(self.matching as u64))
                    @if self.from > 0 { " · " a href=(page(self.from.saturating_sub(ROWS))) { "previous" } }
                    @if end < self.matching { " · " a href=(page(end)) { "next" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COLUMNS: &[Column<(u32, &str)>] = &[
        Column::text("name", "Name").sorted(|a, b| a.1.cmp(b.1)),
        Column::number("size", "Size").sorted(|a, b| b.0.cmp(&a.0)),
    ];

    fn shown(query: &str) -> (Vec<u32>, String) {
        let rows = (0..250).map(|row| (row, "x")).collect();
        let listing = Listing::from_query_string(query);
        let selection = listing.select(rows, COLUMNS);
        let rows = selection.rows.iter().map(|(row, _)| *row);
        (rows.collect(), selection.pages(&listing).into_string())
    }

    #[test]
    fn tables_are_sorted_and_paged_by_the_url() {
        assert_eq!(shown("").0, (0..100).collect::<Vec<_>>());
        assert_eq!(shown("sort=size").0[0], 249);
        let (rows, pages) = shown("sort=-size&from=100&q=%3Cb%3E");
        assert_eq!(rows, (100..200).collect::<Vec<_>>());
        assert_eq!(
            pages,
            "<p class=\"pages\">101–200 of 250 \
             · <a href=\"?q=%3Cb%3E&amp;sort=-size\">previous</a> \
             · <a href=\"?q=%3Cb%3E&amp;sort=-size&amp;from=200\">next</a></p>"
        );
        assert_eq!(shown("from=99999999999999999999999").0.len(), 100);
        assert_eq!(shown("from=700&sort=nothing").0, [249]);
    }

    #[test]
    fn a_title_sorts_and_then_reverses() {
        let title = |query| {
            render(
                COLUMNS,
                Some(&Listing::from_query_string(query)),
                std::iter::empty(),
            )
            .into_string()
        };
        assert!(title("").contains("<a href=\"?q=&amp;sort=size\">Size</a>"));
        let sorted = title("sort=size");
        assert!(
            sorted.contains("aria-sort=\"descending\"><a href=\"?q=&amp;sort=-size\">Size</a>"),
            "{sorted}"
        );
        assert!(
            title("sort=name").contains("aria-sort=\"ascending\"><a href=\"?q=&amp;sort=-name\">")
        );
    }

    #[test]
    fn a_listing_is_plain_without_an_order_or_a_further_filter() {
        static FIELDS: [Field; 1] = [Field {
            key: "size",
            label: "at least",
            example: "1GB",
        }];
        let is_plain = |query| Listing::with_fields(query, &FIELDS).is_plain();
        assert!(is_plain("") && is_plain("q=a&sort=&size=&from=100"));
        assert!(!is_plain("sort=-name") && !is_plain("size=1"));
    }

    #[test]
    fn the_filter_ignores_case() {
        let listing = Listing::from_query_string("q=Ord");
        assert!(listing.matches("my-orders") && !listing.matches("or"));
    }
}
