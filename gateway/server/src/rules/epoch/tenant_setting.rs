//! The scope of an epoch, with the setting `tenant` of its authenticator.

use oncegate_policy::definitions::TenantField;

/// Stands between the two parts of the text.
const SEPARATOR: &str = " with tenant ";

/// Its text is the part `scope` of an epoch. So the store's history has it, and 0.5.0 sees that it differs.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct TenantSetting {
    /// The description of the scope without the tenant.
    pub(crate) scope: String,
    /// The JSON pointers of `tenant`, sorted.
    pub(crate) pointers: Vec<String>,
}

impl TenantSetting {
    pub(crate) fn new(scope: String, fields: &[TenantField]) -> Self {
        Self { scope, pointers: fields.iter().map(|field| field.pointer().to_owned()).collect() }
    }

    /// Reads the result of [`Self::text`].
    pub(super) fn parse(text: &str) -> Self {
        let split_at = |(at, _)| {
            let (scope, list) = text.split_at_checked(at)?;
            let pointers = serde_json::from_str(list.strip_prefix(SEPARATOR)?).ok()?;
            Some(Self { scope: scope.to_owned(), pointers })
        };
        let parsed = text.match_indices(SEPARATOR).find_map(split_at);
        parsed.unwrap_or_else(|| Self { scope: text.to_owned(), pointers: Vec::new() })
    }

    /// **This is a stored format.** Without a tenant, it is the text that every release has.
    pub(super) fn text(self) -> String {
        match self.pointers.is_empty() {
            true => self.scope,
            false => format!("{}{SEPARATOR}{}", self.scope, serde_json::Value::from(self.pointers)),
        }
    }

    /// Whether it differs from `earlier` only by further entries in `tenant`.
    pub(crate) fn extends(&self, earlier: &Self) -> bool {
        self.scope == earlier.scope
            && self.pointers.len() > earlier.pointers.len()
            && earlier.pointers.iter().all(|pointer| self.pointers.contains(pointer))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn setting(scope: &str, pointers: &[&str]) -> TenantSetting {
        let pointers = pointers.iter().map(|&pointer| pointer.to_owned()).collect();
        TenantSetting { scope: scope.to_owned(), pointers }
    }

    #[test]
    fn the_text_never_changes_and_is_read_back() {
        for (setting, text) in [
            (setting("principal (a with tenant b)", &[]), "principal (a with tenant b)"),
            (
                setting("p", &["/a", "/b with tenant []"]),
                r#"p with tenant ["/a","/b with tenant []"]"#,
            ),
        ] {
            assert_eq!(TenantSetting::parse(text), setting);
            assert_eq!(setting.text(), text);
        }
    }

    #[test]
    fn only_further_entries_extend_a_setting() {
        let own = setting("p", &["/a", "/b"]);
        assert!(own.extends(&setting("p", &[])) && own.extends(&setting("p", &["/b"])));
        for other in [own.clone(), setting("p", &["/c"]), setting("q", &[])] {
            assert!(!own.extends(&other), "{other:?}");
        }
    }
}
