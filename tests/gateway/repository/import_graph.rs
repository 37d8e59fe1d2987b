//! Reads which files of a crate import which, from their text.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::files_of_type;
use crate::common::read_file;

/// The files that each file imports. A file is used by its module path, such as `exchange::derive`.
/// The path of the crate's root is empty.
pub(super) type ImportGraph = BTreeMap<String, BTreeSet<String>>;

/// Reads the crate in this `src` folder. Tests may import anything, so their imports are left out.
pub(super) fn read(src: &Path) -> ImportGraph {
    let sources = Sources::read(src);
    let imports = |module: &str| sources.imports(module).into_iter().map(str::to_owned).collect();
    sources.files.keys().map(|module| (module.clone(), imports(module))).collect()
}

/// The files whose items each file re-exports.
pub(super) fn read_reexports(src: &Path) -> ImportGraph {
    let sources = Sources::read(src);
    let files_of = |source: &Source| {
        source.reexports.values().map(|path| sources.defining_file(path).to_owned()).collect()
    };
    sources.files.iter().map(|(module, source)| (module.clone(), files_of(source))).collect()
}

/// The code of each file, without comments and tests.
pub(super) fn read_code(src: &Path) -> BTreeMap<String, String> {
    Sources::read(src).files.into_iter().map(|(module, source)| (module, source.code)).collect()
}

/// The files of one crate, by module path.
struct Sources {
    files: BTreeMap<String, Source>,
    /// The modules that are declared with `#[cfg(test)]`.
    tests: BTreeSet<String>,
}

struct Source {
    /// The name and the full path of each item that the file re-exports.
    reexports: BTreeMap<String, String>,
    /// The full paths that the file uses.
    used: BTreeSet<String>,
    code: String,
}

impl Sources {
    fn read(src: &Path) -> Self {
        let mut files = BTreeMap::new();
        for path in files_of_type(src, "rs") {
            let module = path.strip_prefix(src).expect("below it").with_extension("");
            let module = module.to_str().expect("text").replace('/', "::");
            let module = module.trim_end_matches("::mod");
            let module = if ["lib", "main"].contains(&module) { "" } else { module };
            files.insert(module.to_owned(), code_of(&read_file(&path)));
        }
        let test_modules = |(module, code): (&String, &String)| {
            let declared = code.split("#[cfg(test)]").skip(1).filter_map(|rest| {
                let rest = rest.trim_start().trim_start_matches("pub(crate) ");
                let rest = rest.trim_start_matches("pub(super) ");
                rest.strip_prefix("mod ")?.split(';').next()
            });
            let path = |name| if module.is_empty() { name } else { format!("{module}::{name}") };
            declared.map(|name| path(name.to_owned())).collect::<Vec<_>>()
        };
        let tests: BTreeSet<String> = files.iter().flat_map(test_modules).collect();
        files.retain(|module, _| !tests.contains(module));
        let modules: BTreeSet<String> = files.keys().cloned().collect();
        let read = |(module, code): (String, String)| {
            let source = Source::read(&module, code, &modules);
            (module, source)
        };
        Self { files: files.into_iter().map(read).collect(), tests }
    }

    /// The file that defines the item at this path. Follows re-exports.
    fn defining_file(&self, path: &str) -> &str {
        let mut path = path.to_owned();
        for _ in 0..8 {
            let module = self.innermost_file(&path);
            let rest = path[module.len()..].trim_start_matches("::");
            let item = rest.split("::").next().unwrap_or_default();
            match self.files[module].reexports.get(item) {
                Some(elsewhere) if *elsewhere != path => path = elsewhere.clone(),
                _ => return module,
            }
        }
        self.innermost_file(&path)
    }

    fn innermost_file(&self, path: &str) -> &str {
        let fits = |module: &&String| {
            module.is_empty() || path == **module || path.starts_with(&format!("{module}::"))
        };
        let found = self.files.keys().filter(fits).max_by_key(|module| module.len());
        found.expect("a root")
    }

    fn imports(&self, module: &str) -> BTreeSet<&str> {
        let is_test =
            |path: &&String| self.tests.iter().any(|test| path.starts_with(&format!("{test}::")));
        let used = self.files[module].used.iter().filter(|path| !is_test(path));
        let used = used.map(|path| self.defining_file(path));
        used.filter(|file| *file != module).collect()
    }
}

impl Source {
    fn read(module: &str, code: String, modules: &BTreeSet<String>) -> Self {
        let (mut reexports, mut used) = (BTreeMap::new(), BTreeSet::new());
        let mut rest = String::new();
        let mut imported = Vec::new();
        for statement in code.split_inclusive(';') {
            // An import may follow other code, without a semicolon between them.
            let is_word = |at: &usize| statement[..*at].ends_with(char::is_whitespace);
            let word = statement.rmatch_indices("use ").map(|(at, _)| at).find(is_word);
            let before = &statement[..word.unwrap_or(0)];
            let at = before.rfind(['{', '}', ']']).map_or(0, |at| at + 1);
            let Some(found) = parse_use(&statement[at..]) else {
                // A `mod` declaration is not an import.
                let declares = statement.trim().rsplit(' ').nth(1) == Some("mod");
                rest.push_str(if declares { "" } else { statement });
                continue;
            };
            rest.push_str(&statement[..at]);
            let (is_reexport, tree) = found;
            let mut paths = Vec::new();
            flatten_use_tree("", tree, &mut paths);
            for (path, name) in paths {
                let Some(path) = absolute(module, &path, modules) else { continue };
                if is_reexport {
                    reexports.insert(name.clone(), path.clone());
                }
                imported.push((is_reexport, name, path));
            }
        }
        let words: BTreeSet<&str> =
            rest.split(|c: char| !c.is_alphanumeric() && c != '_').collect();
        for (is_reexport, name, path) in imported {
            // A re-export is an import only if the file also uses the item.
            if !is_reexport || words.contains(name.as_str()) {
                used.insert(path);
            }
        }
        // Paths that are used without a `use`.
        for path in rest.split(|c: char| !c.is_alphanumeric() && c != '_' && c != ':') {
            let path = path.trim_end_matches(':');
            if path.contains("::") {
                used.extend(absolute(module, path, modules));
            }
        }
        Self { reexports, used, code }
    }
}

/// Whether a statement is a re-export, and its use tree.
fn parse_use(statement: &str) -> Option<(bool, &str)> {
    let (before, tree) = statement.split_once("use ")?;
    let before = before.trim();
    let before = before.rsplit(']').next().unwrap_or(before).trim();
    let is_pub = before.starts_with("pub");
    (before.is_empty() || is_pub).then(|| (is_pub, tree.trim_end_matches(';').trim()))
}

/// The paths of `a::{b, c::{self, d as e}}`, each with the name that it gets.
fn flatten_use_tree(before: &str, tree: &str, into: &mut Vec<(String, String)>) {
    let tree = tree.trim();
    if let Some((head, inner)) = tree.split_once('{') {
        let inner = inner.trim_end().strip_suffix('}').unwrap_or(inner);
        let (mut depth, mut start) = (0, 0);
        let inner = format!("{inner},");
        for (at, c) in inner.char_indices() {
            match c {
                '{' => depth += 1,
                '}' => depth -= 1,
                ',' if depth == 0 => {
                    if !inner[start..at].trim().is_empty() {
                        flatten_use_tree(
                            &format!("{before}{}", head.trim()),
                            &inner[start..at],
                            into,
                        );
                    }
                    start = at + 1;
                }
                _ => {}
            }
        }
        return;
    }
    let (path, name) = tree.split_once(" as ").unwrap_or((tree, ""));
    let path = format!("{before}{}", path.trim());
    let path = path.strip_suffix("::self").unwrap_or(&path).to_owned();
    let name =
        if name.is_empty() { path.rsplit("::").next().unwrap_or(&path) } else { name.trim() };
    into.push((path.clone(), name.to_owned()));
}

/// Resolves a path from the root of the crate. `None` if it leads to another crate.
fn absolute(module: &str, path: &str, modules: &BTreeSet<String>) -> Option<String> {
    let mut at: Vec<&str> = module.split("::").filter(|part| !part.is_empty()).collect();
    let mut parts = path.split("::").peekable();
    match *parts.peek()? {
        "crate" => {
            at.clear();
            parts.next();
        }
        "self" => drop(parts.next()),
        "super" => {
            while parts.next_if_eq(&"super").is_some() {
                at.pop();
            }
        }
        child => {
            let child = at.iter().copied().chain([child]).collect::<Vec<_>>().join("::");
            modules.get(&child)?;
        }
    }
    Some(at.into_iter().chain(parts).collect::<Vec<_>>().join("::"))
}

/// The code without comments, strings, `pub(in …)` paths and the test module at the end.
fn code_of(source: &str) -> String {
    let source =
        source.replace("#[cfg(test)]\npub(super) mod tests {", "#[cfg(test)]\nmod tests {");
    let source = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or(&source);
    let source = source.replace("pub(in crate::", "pub(");
    let mut code = String::new();
    // In an inline module, `super` is the file itself.
    let mut is_inside = false;
    for line in source.lines() {
        is_inside |=
            line.trim_start_matches("pub(crate) ").starts_with("mod ") && line.ends_with('{');
        is_inside &= line != "}";
        let inner = if is_inside { line.replacen("super::", "self::", 1) } else { line.to_owned() };
        let line = inner.as_str();
        let line = line.split("//").next().unwrap_or(line);
        // Every other piece is between quotes.
        code.extend(line.split('"').step_by(2));
        code.push('\n');
    }
    code
}
