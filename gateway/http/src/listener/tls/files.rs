//! Finds and reads the certificate and key files that the section `[tls]` names. The listener compares
//! successive `Snapshot`s of them to notice a renewal.

use std::path::{Path, PathBuf};

use oncegate_config::bounded::{self, DOCUMENT_BYTES_MAX};
use oncegate_policy::process::{CertificateFiles, TlsSettings};

/// The most certificates in `tls.directory`. All their files are read every second.
const CERTIFICATES_MAX: usize = 256;

/// The names of certificate and key, as certbot and Kubernetes write them.
const LAYOUTS: [[&str; 2]; 2] = [["fullchain.pem", "privkey.pem"], ["tls.crt", "tls.key"]];

/// The content of all files at one moment. It has private keys, so it has no `Debug`.
#[derive(PartialEq, Eq)]
pub(super) struct Snapshot {
    pub(super) default: Option<Pair>,
    pub(super) directory: Option<Listing>,
    pub(super) client_ca: Option<File>,
}

/// The content of `tls.directory`, which has one subdirectory for each certificate.
#[derive(PartialEq, Eq)]
pub(super) struct Listing {
    pub(super) path: PathBuf,
    /// Sorted by name. The error says why the directory cannot be used.
    pub(super) pairs: Result<Vec<Pair>, String>,
}

/// The files of one certificate and its private key.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Pair {
    /// What stays the same across renewals: the subdirectory, or the file of `tls.certificate`.
    pub(super) place: PathBuf,
    pub(super) certificate: File,
    pub(super) key: File,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) struct File {
    pub(super) path: PathBuf,
    content: Result<Vec<u8>, String>,
}

impl Snapshot {
    pub(super) fn read(settings: &TlsSettings) -> Self {
        let default = settings.default.as_ref().map(|CertificateFiles { certificate, key }| Pair {
            place: certificate.clone(),
            certificate: File::read(certificate.clone()),
            key: File::read(key.clone()),
        });
        let directory = settings.directory.clone().map(|path| Listing { pairs: list(&path), path });
        Self { default, directory, client_ca: settings.client_ca.clone().map(File::read) }
    }
}

impl File {
    fn read(path: PathBuf) -> Self {
        let content = bounded::read(&path, DOCUMENT_BYTES_MAX).map_err(|error| error.to_string());
        Self { path, content }
    }

    /// The error names the file.
    pub(super) fn content(&self) -> Result<&[u8], String> {
        let content = self.content.as_deref();
        content.map_err(|error| format!("{} cannot be read: {error}", self.path.display()))
    }
}

fn list(directory: &Path) -> Result<Vec<Pair>, String> {
    let unreadable = |error| format!("{} cannot be read: {error}", directory.display());
    let mut subdirectories = Vec::new();
    for entry in std::fs::read_dir(directory).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        // Kubernetes keeps the versions of a volume in hidden directories.
        if !entry.file_name().as_encoded_bytes().starts_with(b".") && entry.path().is_dir() {
            subdirectories.push(entry.path());
        }
        if subdirectories.len() > CERTIFICATES_MAX {
            let shown = directory.display();
            return Err(format!("{shown} has more than {CERTIFICATES_MAX} subdirectories"));
        }
    }
    if subdirectories.is_empty() {
        return Err(format!(
            "{} has no subdirectory. Give each certificate one, with fullchain.pem and privkey.pem, or with \
             tls.crt and tls.key",
            directory.display()
        ));
    }
    subdirectories.sort();
    let pair = |place: PathBuf| {
        let found = LAYOUTS.iter().find(|[certificate, _]| place.join(certificate).exists());
        let [certificate, key] =
            found.unwrap_or(&LAYOUTS[0]).map(|name| File::read(place.join(name)));
        Pair { place, certificate, key }
    };
    Ok(subdirectories.into_iter().map(pair).collect())
}
