//! Collects the notes, warnings and errors that `oncegate-events check` prints. Each names its *job*, which is a
//! relay or a consumer, as in `relay.orders`.

#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Confirmations and warnings.
    pub(crate) notes: Vec<String>,
    /// Why jobs would stop at once.
    pub(crate) errors: Vec<String>,
}

impl Findings {
    pub(super) fn note(&mut self, job: &str, text: &str) {
        self.notes.push(format!("{}: {text}", job.replacen('.', " ", 1)));
    }

    pub(super) fn warn(&mut self, job: &str, text: &str) {
        self.notes.push(format!("warning: {job}: {text}"));
    }

    pub(super) fn error(&mut self, job: &str, text: &str) {
        self.errors.push(format!("{job}: {text}"));
    }
}
