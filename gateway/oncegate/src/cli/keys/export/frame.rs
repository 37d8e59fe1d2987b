//! The lines that a database's client prints around the rows of a table, and what they say about its end.
//!
//! A line that is not known here is read as a row, and is then unexplained.

/// What psql and mysql print for the statements around a query.
const STATUS_LINES: [&str; 7] =
    ["BEGIN", "START TRANSACTION", "SET", "COMMIT", "ROLLBACK", "Timing is on.", "Bye"];

/// A line that is no row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decoration {
    Rule,
    /// Such as `(3 rows)` or `3 rows in set`.
    Count(u64),
    /// An empty line, a status line, or Excel's `sep=;`.
    Other,
}

impl Decoration {
    /// `line` is without its delimiters.
    pub(super) fn of(line: &[u8]) -> Option<Self> {
        let line = std::str::from_utf8(line.trim_ascii()).ok()?;
        if line.len() >= 3 && line.bytes().all(|byte| b"-+=|: ".contains(&byte)) {
            return Some(Self::Rule);
        }
        let is_other = line.is_empty()
            || (line.starts_with("sep=") && line.len() <= 5)
            || STATUS_LINES.contains(&line)
            || (line.starts_with("Time: ") && line.contains(" ms"))
            || (line.starts_with("Query OK") && line.ends_with(" sec)"));
        stated_rows(line).map(Self::Count).or(is_other.then_some(Self::Other))
    }
}

/// What the decorations of a file have said so far. Joined files have several tables.
#[derive(Default)]
pub(super) struct Frame {
    stated_rows: u64,
    counts: u64,
    has_rule: bool,
    /// Whether a row has followed a rule, and no rule or count has followed it.
    is_open: bool,
}

impl Frame {
    pub(super) fn add(&mut self, decoration: Decoration) {
        match decoration {
            Decoration::Rule => (self.has_rule, self.is_open) = (true, false),
            Decoration::Count(rows) => {
                self.stated_rows = self.stated_rows.saturating_add(rows);
                self.counts += 1;
                self.is_open = false;
            }
            Decoration::Other => {}
        }
    }

    pub(super) fn add_row(&mut self) {
        self.is_open = self.has_rule;
    }

    /// A sign that rows are missing.
    pub(super) fn truncation(&self, read: u64, has_titles: bool) -> Option<String> {
        let stated = self.stated_rows;
        // A title that was not recognised has been read as a row.
        let most = stated.saturating_add(if has_titles { 0 } else { self.counts });
        (self.counts > 0 && !(stated..=most).contains(&read))
            .then(|| format!("it says that it has {stated} rows, and {read} were read"))
    }

    /// Why the table may go on, although nothing says so.
    pub(super) fn open_end(&self) -> Option<String> {
        let sign = "its table does not end with a border or a line such as `(3 rows)`";
        self.is_open.then(|| sign.to_owned())
    }
}

/// psql translates its word for "rows".
fn stated_rows(line: &str) -> Option<u64> {
    let inner = line.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let (count, unit) = inner.unwrap_or(line).split_once(' ')?;
    let is_unit = match inner {
        Some(_) => unit.chars().all(|letter| letter.is_alphabetic() || letter == ' '),
        None => unit.starts_with("rows in set") || unit.starts_with("row in set"),
    };
    count.parse().ok().filter(|_| is_unit)
}
