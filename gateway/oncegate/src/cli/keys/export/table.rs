//! Reads an export of keys that consists of lines: CSV, TSV, the aligned output of psql and mysql, or a plain list.
//!
//! The delimiter and the *titles* (the header row) are guessed from the first rows. Then the whole file is read.
//! A line that is skipped must not contain a known key unnoticed, because that key could then be freed and run twice.

use std::collections::BTreeMap;
use std::io::Read;
use std::rc::Rc;

use csv::{ByteRecord, Reader, ReaderBuilder};

use super::columns::{Columns, Rank};
use super::frame::{Decoration, Frame};
use super::spelling::trim;
use super::text::Text;

/// If two delimiters fit equally well, the earlier one wins. The comma is last because it may be a decimal sign.
const DELIMITERS: [u8; 4] = *b"\t;|,";
/// Makes each line one field, because text contains no zero byte.
const NO_DELIMITER: u8 = 0;
/// How many rows decide the layout.
const SAMPLE_ROWS: usize = 100;
/// `--column 0` takes each whole line as a key.
const WHOLE_LINE: &str = "0";

struct Layout {
    delimiter: u8,
    /// The titles, or else the first row that has the usual number of fields.
    first: ByteRecord,
    has_titles: bool,
    /// The fewest fields that a row must have. Empty fields at the end do not count: some programs leave them out.
    fields_min: usize,
}

pub(super) fn read(text: Text<'_>, columns: &mut Columns<'_>) -> Result<(), String> {
    let layout = Layout::of(&text, columns);
    layout.add_columns(columns)?;
    let ends_line = Rc::clone(&text.ends_line);
    let mut frame = Frame::default();
    let mut last_field = None;
    let (input, value_bytes) = text.into_reader();
    let mut reader = reader_of(input, layout.delimiter);
    let mut row = ByteRecord::new();
    let mut table_has_begun = layout.first.is_empty();
    while reader.read_byte_record(&mut row).map_err(|error| error.to_string())? {
        value_bytes.set(0);
        last_field = None;
        if let Some(decoration) = Decoration::of(row.as_slice()) {
            frame.add(decoration);
            continue;
        }
        let line_breaks = match row.as_slice().contains(&b'\n') {
            true => row.as_slice().iter().filter(|byte| **byte == b'\n').count() as u64,
            false => 0,
        };
        let place = ("line", reader.position().line().saturating_sub(1 + line_breaks));
        let is_first_row = (layout.has_titles || !table_has_begun) && is_same(&row, &layout.first);
        table_has_begun |= is_first_row;
        if is_first_row && layout.has_titles {
            if hides_key(&row, layout.delimiter, columns) {
                columns.unreadable.add(place, "it looks like a title, but is also a known key");
            }
            continue;
        }
        let fits = row.len() >= layout.fields_min && filled(&row) <= layout.first.len().max(1);
        // Above the titles there may be a heading. Without titles, it cannot be told from a damaged row.
        if !table_has_begun && !hides_key(&row, layout.delimiter, columns) {
            if !layout.has_titles {
                columns.take_stray(&String::from_utf8_lossy(row.as_slice()), place);
            }
            continue;
        }
        if !fits {
            let why = format!("it has {} fields, not {}", row.len(), layout.first.len().max(1));
            columns.unreadable.add(place, &why);
            continue;
        }
        if line_breaks > 0 && hides_line_with_key(&row, layout.delimiter, columns) {
            columns
                .unreadable
                .add(place, "a quote is not closed, so the following lines cannot be read");
        }
        columns.rows += 1;
        frame.add_row();
        last_field = row.len().checked_sub(1);
        for (index, field) in row.iter().enumerate() {
            if columns.is_read(index) {
                columns.take(index, &String::from_utf8_lossy(field), place);
            }
        }
    }
    if let Some(index) = last_field.filter(|_| !ends_line.get()) {
        columns.ends_in(index);
    }
    columns.truncation = frame.truncation(columns.rows, layout.has_titles);
    columns.open_end = frame.open_end();
    Ok(())
}

impl Layout {
    /// Guesses the layout. It prefers a row of several titles that names the column of keys, then a single such
    /// title, then a delimiter that splits most rows into equally many fields, and last a plain list.
    fn of(text: &Text<'_>, columns: &Columns<'_>) -> Self {
        let sample = |delimiter: u8| (delimiter, sample_rows(text, delimiter));
        let mut samples: Vec<_> = DELIMITERS.into_iter().map(sample).collect();
        if columns.chosen == Some(WHOLE_LINE) {
            samples.clear();
        }
        let (_, lines) = sample(NO_DELIMITER);
        // Reversed because `max_by_key` returns the last of equal items, and the first delimiter should win.
        let titled = samples.iter().rev().filter_map(|(delimiter, rows)| {
            let (rank, titles) = title_row(rows, columns)?;
            (titles.len() > 1).then_some((rank, *delimiter, rows, titles))
        });
        if let Some((_, delimiter, rows, titles)) =
            titled.max_by_key(|(rank, _, _, titles)| (*rank, titles.len()))
        {
            return Self::new(delimiter, rows, titles, true);
        }
        // A title that fills its line shows that a delimiter in other lines is part of their keys.
        if let Some((_, title)) = title_row(&lines, columns) {
            return Self::new(NO_DELIMITER, &lines, title, true);
        }
        let regular = samples.iter().rev().filter_map(|(delimiter, rows)| {
            let (count, first) = usual_row(rows)?;
            (first.len() > 1 && count * 2 > rows.len()).then_some((count, *delimiter, rows, first))
        });
        if let Some((_, delimiter, rows, first)) = regular.max_by_key(|(count, ..)| *count) {
            let has_titles = is_other_title(first, rows, delimiter, columns);
            return Self::new(delimiter, rows, first, has_titles);
        }
        match lines.first().filter(|line| is_other_title(line, &lines, NO_DELIMITER, columns)) {
            Some(title) => Self::new(NO_DELIMITER, &lines, title, true),
            None => Self::new(NO_DELIMITER, &lines, &ByteRecord::new(), false),
        }
    }

    fn new(delimiter: u8, rows: &[ByteRecord], first: &ByteRecord, has_titles: bool) -> Self {
        let alike = rows.iter().filter(|row| row.len() == first.len());
        let fields_min = alike.map(filled).max().unwrap_or_default();
        Self { delimiter, first: first.clone(), has_titles, fields_min }
    }

    /// A column without a title is called by its number.
    fn add_columns(&self, columns: &mut Columns<'_>) -> Result<(), String> {
        let is_list = self.delimiter == NO_DELIMITER;
        for index in 0..self.first.len().max(1) {
            let number = (index + 1).to_string();
            let title = String::from_utf8_lossy(self.first.get(index).unwrap_or_default());
            let is_chosen =
                columns.chosen == Some(number.as_str()) || columns.chosen == Some(WHOLE_LINE);
            let (title, rank) = match self.has_titles {
                true => (&*title, columns.rank(&title)),
                false => (if is_list { "" } else { number.as_str() }, Rank::None),
            };
            columns.add(title, if is_chosen { Rank::Chosen } else { rank })?;
        }
        Ok(())
    }
}

fn reader_of<R: Read>(input: R, delimiter: u8) -> Reader<R> {
    // In a list and in aligned output, quotes belong to the value.
    let has_quotes = !matches!(delimiter, NO_DELIMITER | b'|');
    let mut builder = ReaderBuilder::new();
    builder.has_headers(false).flexible(true).delimiter(delimiter).quoting(has_quotes);
    builder.from_reader(input)
}

fn sample_rows(text: &Text<'_>, delimiter: u8) -> Vec<ByteRecord> {
    let last_break = text.head.iter().rposition(|byte| *byte == b'\n').filter(|_| !text.is_whole);
    let whole_lines = &text.head[..last_break.unwrap_or(text.head.len())];
    let rows = reader_of(whole_lines, delimiter).into_byte_records().flatten();
    rows.filter(|row| Decoration::of(row.as_slice()).is_none()).take(SAMPLE_ROWS).collect()
}

/// The first row that names the column of keys, and is as wide as the table.
fn title_row<'r>(rows: &'r [ByteRecord], columns: &Columns<'_>) -> Option<(Rank, &'r ByteRecord)> {
    // A number is a position, and would be found among the values.
    if columns.chosen.is_some_and(|chosen| chosen.parse::<usize>().is_ok()) {
        return None;
    }
    let ranked = rows.iter().enumerate().filter_map(|(at, row)| {
        let rank = row.iter().map(|field| columns.rank(&String::from_utf8_lossy(field))).max()?;
        let below = &rows[at + 1..];
        let fits = |other: &ByteRecord| filled(other) <= row.len() && other.len() >= filled(row);
        let is_as_wide = below.is_empty() || below.iter().any(fits);
        (rank > Rank::None && is_as_wide).then_some((rank, row))
    });
    // A heading such as "Idempotency keys;;" has fewer values than the titles below it.
    ranked
        .rev()
        .max_by_key(|(_, row)| row.iter().filter(|field| !field.trim_ascii().is_empty()).count())
}

/// Whether `first` is a row of titles, although none of them means "key". It must have only words, no digit and
/// no known key. In addition, all rows below it must have digits, or it must be a single field that is not ASCII,
/// and so cannot be a key.
fn is_other_title(
    first: &ByteRecord,
    rows: &[ByteRecord],
    delimiter: u8,
    columns: &Columns<'_>,
) -> bool {
    let has_digit = |row: &ByteRecord| row.as_slice().iter().any(u8::is_ascii_digit);
    let is_word = |field: &[u8]| {
        let field = String::from_utf8_lossy(field);
        let letter = trim(&field).trim_start_matches('"').chars().next();
        letter.is_none_or(|letter| letter.is_alphabetic() || !letter.is_ascii())
    };
    if has_digit(first) || !first.iter().all(is_word) || hides_key(first, delimiter, columns) {
        return false;
    }
    let below = rows.iter().skip_while(|row| !is_same(row, first));
    let mut others = below.filter(|row| !is_same(row, first)).peekable();
    let is_foreign = !trim(&String::from_utf8_lossy(first.as_slice())).is_ascii();
    (is_foreign && first.len() == 1) || (others.peek().is_some() && others.all(has_digit))
}

/// How many rows have the most frequent number of fields, and the first of them.
fn usual_row(rows: &[ByteRecord]) -> Option<(usize, &ByteRecord)> {
    let mut widths: BTreeMap<usize, (usize, &ByteRecord)> = BTreeMap::new();
    for row in rows {
        widths.entry(row.len()).or_insert((0, row)).0 += 1;
    }
    widths.into_values().max_by_key(|(count, _)| *count)
}

/// The number of fields up to the last that is not empty.
fn filled(row: &ByteRecord) -> usize {
    (0..row.len()).rfind(|at| !row[*at].trim_ascii().is_empty()).map_or(0, |at| at + 1)
}

/// Whether two rows are equal apart from spaces. It finds the titles, which concatenated files repeat.
fn is_same(row: &ByteRecord, other: &ByteRecord) -> bool {
    let same = |(one, other): (&[u8], &[u8])| {
        trim(&String::from_utf8_lossy(one)) == trim(&String::from_utf8_lossy(other))
    };
    row.len() == other.len() && row.iter().zip(other).all(same)
}

/// Whether any part of the row is a known key.
fn hides_key(row: &ByteRecord, delimiter: u8, columns: &Columns<'_>) -> bool {
    let mut parts =
        row.iter().flat_map(|field| field.split(move |byte| [delimiter, b'\n'].contains(byte)));
    parts.any(|part| columns.is_looked_for(&String::from_utf8_lossy(part)))
}

/// Whether a field that spans several lines contains a known key. An unclosed quote has then swallowed other rows.
fn hides_line_with_key(row: &ByteRecord, delimiter: u8, columns: &Columns<'_>) -> bool {
    let several_lines: ByteRecord = row.iter().filter(|field| field.contains(&b'\n')).collect();
    hides_key(&several_lines, delimiter, columns)
}
