//! Decides whether a JSON export, such as `{"data": [...], "has_more": true}`, is the last page of its list.
//!
//! If a page is missing, its keys could be freed although they have run. APIs have many names for a cursor, so
//! an unknown field may be one. The object around the rows must therefore show that the list ends, or have
//! nothing but the rows. The known field names only turn "may be cut short" into "is cut short" or "is complete".

/// The fields with which APIs say that another page follows, in lower case and without punctuation.
const MORE_PAGES: [&str; 5] =
    ["hasmore", "hasnext", "hasnextpage", "istruncated", "incompleteresults"];
/// The fields that count the rows of all pages.
const TOTALS: [&str; 6] =
    ["total", "totalcount", "totalsize", "totalelements", "totalresults", "totalitems"];
/// How much of a field's path a message shows.
const PATH_CHARS_SHOWN: usize = 60;

/// The value of a field beside the list of rows.
#[derive(Clone, Copy)]
pub(super) enum Member<'a> {
    Null,
    Flag(bool),
    /// A string or a number.
    Text(&'a str),
}

/// What the fields beside the rows say. Each `String` here and in `Page` is the path of a field, for messages.
#[derive(Default)]
pub(super) struct Paging {
    /// The latest page. If the file has several pages in a row, the last one decides.
    page: Page,
    /// The highest total that any page states.
    total: Option<(u64, String)>,
}

#[derive(Default)]
struct Page {
    has_more: Option<(bool, String)>,
    cursor: Option<String>,
    has_empty_cursor: bool,
    /// The first field whose meaning is not known.
    other: Option<String>,
}

impl Paging {
    pub(super) fn begin_page(&mut self) {
        self.page = Page { has_more: self.page.has_more.take(), ..Page::default() };
    }

    /// Notes what one field says about pagination.
    pub(super) fn take(&mut self, path: &str, member: Member<'_>) {
        let normalised = |text: &str| -> String {
            let alphanumerics = text.chars().filter(char::is_ascii_alphanumeric);
            alphanumerics.map(|letter| letter.to_ascii_lowercase()).collect()
        };
        let name = normalised(path.rsplit('.').next().unwrap_or_default());
        let shown_path = || -> String {
            path.chars().take(PATH_CHARS_SHOWN).flat_map(char::escape_debug).collect()
        };
        let is_cursor = normalised(path).contains("next");
        match member {
            Member::Flag(flag) if MORE_PAGES.contains(&name.as_str()) => {
                self.page.has_more = Some((flag, shown_path()));
            }
            Member::Null | Member::Flag(false) | Member::Text("" | "0") if is_cursor => {
                self.page.has_empty_cursor = true;
            }
            Member::Flag(_) | Member::Text(_) if is_cursor => self.page.cursor = Some(shown_path()),
            Member::Null | Member::Text("") => {}
            Member::Text(text)
                if TOTALS.contains(&name.as_str()) && text.parse::<u64>().is_ok() =>
            {
                self.total =
                    self.total.take().max(text.parse().ok().map(|total| (total, shown_path())));
            }
            Member::Flag(_) | Member::Text(_) => {
                self.page.other.get_or_insert_with(shown_path);
            }
        }
    }

    /// A message if the fields show that rows are missing. `wrapped_rows` is the length of the list inside the
    /// object. It is `None` if no object is around the rows: a field such as `total` is then an ordinary column.
    pub(super) fn truncation(&self, wrapped_rows: Option<u64>) -> Option<String> {
        if let Some((true, path)) = &self.page.has_more {
            return Some(format!("it has `{path}: true`, so another page follows"));
        }
        let rows = wrapped_rows?;
        if let Some((total, path)) = self.total.as_ref().filter(|(total, _)| *total > rows) {
            return Some(format!("it has `{path}: {total}`, and {rows} rows were read"));
        }
        let cursor = self.page.cursor.as_ref().filter(|_| self.page.has_more.is_none())?;
        Some(format!("it has `{cursor}`, so another page follows"))
    }

    /// A message if an unknown field may be a cursor, and no known field shows that the list ends.
    pub(super) fn open_end(&self, rows: u64) -> Option<String> {
        let shows_end = self.page.has_more.is_some()
            || self.page.has_empty_cursor
            || self.total.as_ref().is_some_and(|(total, _)| *total == rows);
        let other = self.page.other.as_ref().filter(|_| !shows_end)?;
        Some(format!(
            "it has `{other}` beside the rows, and nothing shows that this is the last page"
        ))
    }
}
