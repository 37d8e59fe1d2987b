//! Shows the progress of a copy on standard error: as a bar on a terminal, and otherwise as plain lines.

use std::cell::{Cell, RefCell};
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use oncegate_config::terminal::print_stderr;
use oncegate_server::moving::Progress;

const BAR: &str = "{msg} {wide_bar} {human_pos}/{human_len}, {eta} left";
const SPINNER: &str = "{spinner} {msg}, {elapsed}";
const TICK_EVERY: Duration = Duration::from_millis(100);
/// The time between two plain lines of one step.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// The bar disappears when this is dropped.
pub(super) struct Display {
    /// Without a terminal the bar is not drawn, but it still holds the count for the plain lines.
    bar: RefCell<ProgressBar>,
    /// When the last plain line was printed.
    printed: Cell<Instant>,
    is_terminal: bool,
}

impl Default for Display {
    fn default() -> Self {
        let bar = RefCell::new(ProgressBar::hidden());
        let printed = Cell::new(Instant::now());
        Self { bar, printed, is_terminal: std::io::stderr().is_terminal() }
    }
}

impl Display {
    pub(super) fn show(&self, progress: Progress) {
        let mut bar = self.bar.borrow_mut();
        let is_due = match progress {
            Progress::Step(step, total) => {
                bar.finish_and_clear();
                let style = ProgressStyle::with_template(total.map_or(SPINNER, |_| BAR));
                *bar = total
                    .map_or_else(ProgressBar::new_spinner, ProgressBar::new)
                    .with_style(style.expect("a valid template"))
                    .with_message(step)
                    .with_finish(ProgressFinish::AndClear);
                bar.enable_steady_tick(TICK_EVERY);
                true
            }
            Progress::Advance(records) => {
                bar.inc(records);
                self.printed.get().elapsed() >= LINE_EVERY
            }
        };
        if is_due && !self.is_terminal {
            self.printed.set(Instant::now());
            let count = bar.length().map(|total| format!(": {} of {total}", bar.position()));
            print_stderr(format_args!("{}{} …", bar.message(), count.unwrap_or_default()));
        }
    }
}
