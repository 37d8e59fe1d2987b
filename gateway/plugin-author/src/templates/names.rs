//! Derives the name of a new plugin from its directory, and puts it into the template files in place of `order-key`.

use std::path::{Path, absolute};

use crate::failure::Failure;

/// The name that the templates use, plain and as an identifier.
const TEMPLATE: [&str; 2] = ["order-key", "order_key"];

/// Names that a compiler reserves: Rust's keywords and crates, and Go's packages. Each has a space on both sides.
const RESERVED: &str = " abstract alloc archive as async await become box break bufio bytes cmd cmp \
    compress const container context continue core crate crypto database debug do dyn else embed \
    encoding enum errors expvar extern false final flag fmt fn for gen go hash html if image impl in \
    index internal io iter let log loop macro main maps match math mime mod move mut net os override \
    path plugin priv proc_macro pub ref reflect regexp return runtime self slices sort static std \
    strconv strings struct structs super sync syscall test testing text time trait true try type \
    typeof unicode unique unsafe unsized use vendor virtual weak where while yield ";

/// The name of a plugin, and the same as an identifier.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Names([String; 2]);

impl Names {
    /// The directory's name, reduced to what compilers and package managers allow.
    pub(crate) fn of(directory: &Path) -> Result<Self, Failure> {
        let absolute = absolute(directory)?;
        let name = absolute.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        let letters =
            |character: char| if character.is_ascii_alphanumeric() { character } else { '-' };
        let name: String = name.chars().map(letters).collect();
        let words: Vec<&str> = name.split('-').filter(|word| !word.is_empty()).collect();
        let name = words.join("-");
        let begins_with_letter =
            name.starts_with(|character: char| character.is_ascii_alphabetic());
        let name = match begins_with_letter && !RESERVED.contains(&format!(" {name} ")) {
            true => name,
            false if name.is_empty() => "my-plugin".to_owned(),
            false => format!("my-{name}"),
        };
        let identifier = name.replace('-', "_");
        Ok(Self([name, identifier]))
    }

    /// Replaces the template's names in a file. A binary file stays unchanged.
    pub(crate) fn substitute(&self, content: &[u8]) -> Vec<u8> {
        match std::str::from_utf8(content) {
            Err(_) => content.to_vec(),
            Ok(text) => {
                let named = |text: String, (old, new): (&str, &String)| text.replace(old, new);
                TEMPLATE.into_iter().zip(&self.0).fold(text.to_owned(), named).into_bytes()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plugin_is_called_like_its_directory() {
        for (directory, expected) in [
            ("cart", "cart"),
            ("/tmp/Cart Key.2", "cart-key-2"),
            ("it's new", "it-s-new"),
            ("plugin", "my-plugin"),
            ("a/b/../17", "my-17"),
            ("ключ", "my-plugin"),
        ] {
            let names = Names::of(Path::new(directory)).expect("a name");
            assert_eq!(names.0[0], expected, "{directory}");
            let text = names.substitute(b"order-key order_key \"order\"");
            let identifier = expected.replace('-', "_");
            assert_eq!(text, format!("{expected} {identifier} \"order\"").into_bytes());
        }
        let names = Names::of(Path::new("cart")).expect("a name");
        assert_eq!(names.substitute(b"\xff order-key"), b"\xff order-key");
    }
}
