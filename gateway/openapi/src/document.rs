//! Reads an OpenAPI document, checks its version, and lists its operations.

use std::path::Path;

use oncegate_config::files::read_text;
use oncegate_config::format::SyntaxError;
use oncegate_policy::matching::PathPattern;
use oncegate_policy::values::SAFE_METHODS;

use crate::template;
use crate::tree::{Cursor, Syntax, Tree};

/// The largest document. GitHub's has 13 MB, and 83 MB with its references expanded.
pub const DOCUMENT_BYTES_MAX: u64 = 128 << 20;
/// The most operations of a document. GitHub's has about 1,200.
const OPERATIONS_MAX: usize = 100_000;
/// The longest path, and the longest URL of a server: the default of `listener.max_target`.
const URL_BYTES_MAX: usize = 8 << 10;
/// The most warnings that are kept. Finding the line of each takes a pass over the text.
const WARNINGS_MAX: usize = 100;

const METHODS: &[&str] = &["get", "put", "post", "delete", "options", "head", "patch", "trace"];

/// An OpenAPI 3.0 or 3.1 document.
pub struct Document {
    pub(crate) tree: Tree,
    pub(crate) server: Option<String>,
    /// The operations below `paths`, in their order. Callbacks and webhooks are requests that the
    /// API sends, so they are not listed.
    pub operations: Vec<Operation>,
    /// What was not read, each with its place.
    pub warnings: Vec<SyntaxError>,
}

/// One method on one path.
#[derive(Debug)]
pub struct Operation {
    /// The method, in capitals.
    pub method: String,
    /// The server's base path and the template, as the document writes them.
    pub path: String,
    /// The `operationId`.
    pub id: Option<String>,
    /// The pattern of a route for it, or why there can be none.
    pub pattern: Result<PathPattern, String>,
    /// The host of its server, unless the URL is relative.
    pub(crate) host: Option<String>,
    /// Where the operation is in the document, such as `["paths", "/pets", "post"]`. Paths that refer to one path
    /// item have the same location.
    pub(crate) location: Vec<String>,
    /// The locations of its path item, and of each path item that a `$ref` leads to from there.
    pub(crate) items: Vec<Vec<String>>,
}

impl Operation {
    /// Whether its method can change something.
    pub fn is_write(&self) -> bool {
        !SAFE_METHODS.contains(&self.method.as_str())
    }
}

/// Formats as `POST /pets (addPet)`, with control characters escaped.
impl std::fmt::Display for Operation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.method, self.path.escape_debug())?;
        self.id.as_ref().map_or(Ok(()), |id| write!(f, " ({})", id.escape_debug()))
    }
}

impl Document {
    /// Reads a file. Its extension decides between JSON and YAML. With another extension, it is JSON if it begins
    /// with `{`. `server` replaces the document's `servers`.
    pub fn read(path: &Path, server: Option<&str>) -> Result<Self, SyntaxError> {
        let text = read_text(path, DOCUMENT_BYTES_MAX)?;
        let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
        let is_json = extension == "json"
            || text.trim_start().starts_with('{') && extension != "yaml" && extension != "yml";
        Self::parse(text, if is_json { Syntax::Json } else { Syntax::Yaml }, server)
    }

    /// As [`Document::read`], from text.
    pub fn parse(text: String, syntax: Syntax, server: Option<&str>) -> Result<Self, SyntaxError> {
        let tree = Tree::parse(text, syntax)?;
        check_version(&tree.root())?;
        let mut listing = Listing { server, operations: Vec::new(), warnings: Vec::new() };
        listing.read(&tree.root())?;
        let Listing { operations, warnings, .. } = listing;
        Ok(Self { tree, server: server.map(str::to_owned), operations, warnings })
    }
}

fn check_version(root: &Cursor<'_>) -> Result<(), SyntaxError> {
    if let Some(swagger) = root.get("swagger")? {
        return Err(swagger.error(
            "marks a Swagger 2.0 document, which is not supported: convert it to OpenAPI 3.0 or 3.1, for example with swagger2openapi",
        ));
    }
    let (Some(at), Some(version)) = (root.get("openapi")?, root.text_of("openapi")?) else {
        return Err(root.error("is not an OpenAPI document: it has no field `openapi`"));
    };
    match version.split('.').take(2).collect::<Vec<_>>()[..] {
        ["3", "0" | "1"] => Ok(()),
        _ => Err(at.error(&format!("must be a version 3.0 or 3.1, not {version:?}"))),
    }
}

struct Listing<'a> {
    server: Option<&'a str>,
    operations: Vec<Operation>,
    warnings: Vec<SyntaxError>,
}

impl Listing<'_> {
    fn warn(&mut self, at: &Cursor<'_>, note: &str) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.push(at.error(note));
        } else if self.warnings.len() == WARNINGS_MAX {
            let message = "further warnings are not shown".to_owned();
            self.warnings.push(SyntaxError { at: None, message });
        }
    }

    fn read(&mut self, root: &Cursor<'_>) -> Result<(), SyntaxError> {
        let server = self.server_of(root)?.unwrap_or_default();
        let Some(paths) = root.get("paths")? else { return Ok(()) };
        for (template, item) in paths.members()? {
            if !template.starts_with('/') || template.len() > URL_BYTES_MAX {
                return Err(item.error("must begin with `/`, and have at most 8KiB"));
            }
            self.read_item(template, &item, &server)?;
        }
        Ok(())
    }

    /// Lists the operations of one path item. It may have fields beside its `$ref`, which override those of the
    /// item that it refers to.
    fn read_item(
        &mut self,
        template: &str,
        item: &Cursor<'_>,
        server: &str,
    ) -> Result<(), SyntaxError> {
        let chain = item.chain()?;
        if item.resolve()?.is_none() {
            self.warn(item, "refers to another file or host, which is not read: its operations are left out. Bundle the document into one file");
        }
        let mut item_server = None;
        for link in chain.iter().rev() {
            item_server = self.server_of(link)?.or(item_server);
        }
        let mut seen_methods = Vec::new();
        for link in &chain {
            for (method, operation) in link.members()? {
                if !METHODS.contains(&method) {
                    if METHODS.iter().any(|known| known.eq_ignore_ascii_case(method.trim())) {
                        return Err(
                            operation.error("must be written in lower case, without spaces")
                        );
                    }
                    continue;
                }
                if seen_methods.contains(&method) {
                    continue;
                }
                seen_methods.push(method);
                if self.operations.len() == OPERATIONS_MAX {
                    return Err(operation
                        .error(&format!("is over the limit of {OPERATIONS_MAX} operations")));
                }
                if operation.get("$ref")?.is_some() {
                    self.warn(&operation, "is a reference, which OpenAPI does not allow for an operation: it is left out. Bundle the document into one file");
                    continue;
                }
                let url = self.server_of(&operation)?;
                let url = url.as_deref().or(item_server.as_deref()).unwrap_or(server);
                let (host, base) = template::split_server(url);
                let path = base + template;
                self.operations.push(Operation {
                    method: method.to_ascii_uppercase(),
                    id: operation.text_of("operationId")?.map(str::to_owned),
                    pattern: template::pattern(&path),
                    path,
                    host,
                    location: operation.path,
                    items: chain.iter().map(|link| link.path.clone()).collect(),
                });
            }
        }
        Ok(())
    }

    /// The URL that counts at this level: the one from the command line, or the first of `servers`.
    fn server_of(&mut self, parent: &Cursor<'_>) -> Result<Option<String>, SyntaxError> {
        if let Some(server) = self.server {
            return Ok(Some(server.to_owned()));
        }
        let servers = parent.items_of("servers")?;
        let Some((first, others)) = servers.split_first() else { return Ok(None) };
        let url = server_url(first)?;
        let (_, base) = template::split_server(&url);
        for other in others {
            if template::split_server(&server_url(other)?).1 != base {
                self.warn(other, "has another base path than the first server, which counts. Choose one with --server");
                break;
            }
        }
        Ok(Some(url))
    }
}

/// The URL with the defaults of its variables. A variable without one stays, and matches any text.
fn server_url(server: &Cursor<'_>) -> Result<String, SyntaxError> {
    let written = server.text_of("url")?.ok_or_else(|| server.error("must have `url`"))?;
    let mut url = String::new();
    for piece in written.split_inclusive('}') {
        let variable = piece.strip_suffix('}').and_then(|piece| piece.rsplit_once('{'));
        let (before, name) = variable.unwrap_or_default();
        let declared = server.find(&["variables", name])?.filter(|_| variable.is_some());
        match declared.map(|declared| declared.text_of("default")).transpose()?.flatten() {
            Some(default) => url.extend([before, default]),
            None => url.push_str(piece),
        }
        if url.len() > URL_BYTES_MAX {
            return Err(server.error("must have a URL of at most 8KiB"));
        }
    }
    Ok(url)
}
