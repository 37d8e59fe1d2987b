//! Finds an old plugin or authenticator in the new policy, or defines it there again under a free name.
//!
//! An *overlap* keeps a route's old key settings in the new policy, so that retries still find their
//! records. It refers to plugins and authenticators by name, so the new policy must define them, even if
//! the operator has changed or removed them.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use oncegate_policy::definitions::{Component, PluginProperties, PluginSpec};
use oncegate_policy::loading::Edit;
use oncegate_policy::routes::{PolicySet, ScopeSource, Section};
use oncegate_rules::policy::Policy;
use oncegate_rules::rule::{self, Plugin, Scope, config_mark};
use oncegate_rules::stored::definitions::{Definition, Definitions, UPSTREAM_OF_KEYS, upstream_of};
use serde_json::{Value, json};

use super::components::{self, Digests};
use super::files::{Copies, relative_to};

/// The advice for an old definition that neither the gateway nor the store can supply.
pub(super) const NAME_THE_FILE: &str = "Pass a copy of the earlier policy with --against PATH";
/// Ends the name of an old definition whose own name is taken.
const SUFFIX: &str = "-before";
/// The fields of authenticators and upstreams that are paths.
const PATH_FIELDS: [&str; 3] = ["/jwt/keys", "/api_key/file", "/ca_file"];

/// The definitions that must be added to the new policy.
pub(super) struct Redefinitions<'a> {
    /// The new policy.
    after: Policy<'a>,
    /// Where a gateway may have kept the components that it has served.
    kept_directories: &'a [PathBuf],
    /// The fields of each added definition, and the policy file to which it will be written.
    added: BTreeMap<(Section, String), (Arc<Path>, Value)>,
    /// For each added plugin that is not built in, the first digits of its digest.
    digests: HashMap<String, String>,
    pub(super) copies: Copies,
    /// A warning for each added plugin whose `verify` names no secret that is set here.
    pub(super) warnings: BTreeSet<String>,
}

impl<'a> Redefinitions<'a> {
    pub(super) fn new(after: Policy<'a>, kept_directories: &'a [PathBuf]) -> Self {
        Self {
            after,
            kept_directories,
            added: BTreeMap::new(),
            digests: HashMap::new(),
            copies: Copies::default(),
            warnings: BTreeSet::new(),
        }
    }

    /// The new policy, without the added definitions.
    pub(super) fn policy(&self) -> &PolicySet {
        self.after.set
    }

    /// Returns the name of a plugin in the new policy that makes the same keys as `old`. If there is
    /// none, adds one to `file`. `definitions` are those of the old policy.
    pub(super) fn plugin(
        &mut self,
        old: &Plugin,
        definitions: &Definitions,
        file: &Arc<Path>,
    ) -> Result<String, String> {
        let policy = self.after.set;
        let definition = definitions.get(Section::Plugin, &old.name);
        let verify = definition.and_then(|definition| definition.fields.get("verify"));
        // The plugin with the old name may have any `verify`, because the operator may have changed it.
        // A plugin with another name must have the same `verify`, or it may be for another sender.
        let verifies_alike = |spec: &&PluginSpec| {
            let fields = self.fields_of(Section::Plugin, &spec.name);
            fields.and_then(|fields| fields.get("verify")) == verify
        };
        let others = policy.plugins.values().filter(verifies_alike);
        let mut specs = policy.plugins.get(&old.name).into_iter().chain(others);
        if let Some(same) = specs.find(|spec| Plugin::of(self.after, spec).makes_same_keys_as(old))
        {
            return Ok(same.name.clone());
        }
        // No plugin fits, so rebuild the old definition. A store that 0.5.0 has written has no
        // definitions. The best guess is then the new policy's plugin of the same name.
        let stored_fields = definition.map(|definition| &definition.fields);
        let new_fields = policy.written.get(Section::Plugin, &old.name).map(|table| &table.fields);
        let known = stored_fields.or(new_fields).cloned().unwrap_or_default();
        let mut fields = json!({});
        for field in ["wasi", "reuse"].into_iter().filter(|field| known.get(field).is_some()) {
            fields[field] = known[field].clone();
        }
        if let Some(verify) = verify {
            fields["verify"] = self.with_existing_secrets(&old.name, verify);
        }
        // `old.config` is only a digest. Look for a config that has this digest.
        let new_configs = policy.plugins.values().filter_map(|spec| spec.config_json.parse().ok());
        let mut configs = [known["config"].clone(), json!({})].into_iter().chain(new_configs);
        match configs.find(|config| config_mark(&sorted(config).to_string()) == old.config) {
            Some(config) if config == json!({}) => {}
            Some(config) => fields["config"] = config,
            None => {
                let name = &old.name;
                return Err(format!(
                    "the earlier `config` of plugin `{name}` is not stored. {NAME_THE_FILE}"
                ));
            }
        }
        let digits = match &old.component {
            rule::Component::File(digits) => digits,
            rule::Component::Builtin(name) => {
                fields["component"] = format!("builtin:{name}").into();
                return Ok(self.add(Section::Plugin, &old.name, fields, file));
            }
        };
        match definition.and_then(|definition| definition.fields["component"].as_str()) {
            Some(address) if address.contains("://") => {
                fields["component"] = address.into();
                known.get("sha256").into_iter().for_each(|pin| fields["sha256"] = pin.clone());
            }
            Some(_) | None => {
                let path = self.old_component(&old.name, digits, definition, file)?;
                fields["component"] = relative_to(&path, file).into();
            }
        }
        let name = self.add(Section::Plugin, &old.name, fields, file);
        self.digests.insert(name.clone(), digits.to_owned());
        Ok(name)
    }

    /// The `verify` of an old plugin, without the secrets that no longer exist. If none is set here, all of them
    /// stay: the gateway may have them, and without `verify` an unsigned request would get the stored responses.
    fn with_existing_secrets(&mut self, plugin: &str, verify: &Value) -> Value {
        let exists = |name: &&str| {
            let mut verifying =
                self.after.set.plugins.values().filter_map(|spec| spec.verify.as_ref());
            self.after.settings.plugin_secrets.contains_key(*name)
                || verifying.any(|other| other.secrets.iter().any(|secret| secret == name))
        };
        let names = verify["secrets"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let (kept, gone): (Vec<&str>, Vec<&str>) = names.partition(exists);
        if kept.is_empty() {
            self.warnings.insert(format!(
                "the earlier plugin `{plugin}` checks signatures with the secret `{}`, which is not set here. The gateway \
                 needs that secret until the overlap ends, and refuses the policy without it",
                gone.join("` or `")
            ));
            return verify.clone();
        }
        let mut verify = verify.clone();
        verify["secrets"] = json!(kept);
        verify
    }

    /// Returns the name of an authenticator in the new policy that gives the scope `old`. If there is
    /// none, adds the old one to `file`, with the upstream that it names.
    pub(super) fn auth(
        &mut self,
        old_name: &str,
        old: &Scope,
        definitions: &Definitions,
        file: &Arc<Path>,
    ) -> Result<String, String> {
        let policy = self.after.set;
        let namesake = policy.auths.get(old_name);
        let same = namesake.into_iter().chain(policy.auths.values()).find(|auth| {
            let scope =
                ScopeSource::Principal { auth: auth.name.clone(), of: auth.proof.principal() };
            Scope::new(&scope, auth.tenant_fields()) == *old
        });
        if let Some(auth) = same {
            return Ok(auth.name.clone());
        }
        let missing =
            || format!("the earlier authenticator `{old_name}` is not stored. {NAME_THE_FILE}");
        let mut fields =
            self.moved(definitions.get(Section::Auth, old_name).ok_or_else(missing)?, file);
        if let Some(name) = upstream_of(&fields).map(str::to_owned) {
            let upstream =
                self.moved(definitions.get(Section::Upstream, &name).ok_or_else(missing)?, file);
            match fields.pointer_mut(UPSTREAM_OF_KEYS) {
                Some(field) => *field = self.add(Section::Upstream, &name, upstream, file).into(),
                // A `forward` authenticator: its upstream's name is part of each identity, so it cannot
                // be renamed. If the new policy has an upstream of that name, that one is used.
                None if self.fields_of(Section::Upstream, &name).is_some() => {}
                None => drop(self.add(Section::Upstream, &name, upstream, file)),
            }
        }
        Ok(self.add(Section::Auth, old_name, fields, file))
    }

    /// The properties of a plugin of the new policy, or of one that was added.
    pub(super) fn properties(&self, name: &str) -> PluginProperties {
        let Some((_, fields)) = self.added.get(&(Section::Plugin, name.to_owned())) else {
            return self.after.set.properties_of(name).clone();
        };
        match fields["component"].as_str().and_then(|component| component.strip_prefix("builtin:"))
        {
            Some(builtin) => PluginProperties::of_builtin(builtin, &fields["config"].to_string()),
            None => PluginProperties::UNKNOWN,
        }
    }

    /// The edits with their files, and the digests of the added plugins.
    pub(super) fn finish(self) -> (Vec<(Arc<Path>, Edit)>, Digests) {
        let edits = self
            .added
            .into_iter()
            .map(|((section, name), (file, fields))| (file, Edit::Define(section, name, fields)));
        (edits.collect(), Digests(self.digests))
    }

    /// The fields of a definition, with its paths rewritten for use in the policy file `file`.
    fn moved(&mut self, definition: &Definition, file: &Path) -> Value {
        let mut fields = definition.fields.clone();
        for at in PATH_FIELDS {
            if let (Some(Value::String(path)), Some(directory)) =
                (fields.pointer_mut(at), &definition.directory)
            {
                *path = self.copies.carry(path, directory, file);
            }
        }
        fields
    }

    /// Finds the old `.wasm` file, whose SHA-256 begins with `digits`. If it is not near the new policy,
    /// returns the path of a copy.
    fn old_component(
        &mut self,
        name: &str,
        digits: &str,
        definition: Option<&Definition>,
        file: &Path,
    ) -> Result<PathBuf, String> {
        let written = definition.and_then(|definition| definition.fields["component"].as_str());
        let old_path = written.map(|path| file.with_file_name(path));
        let new_path = self.after.set.plugins.get(name).and_then(|spec| match &spec.component {
            Component::File(path) => Some(path.clone()),
            Component::Builtin(_) | Component::Download(_) => None,
        });
        let places: Vec<PathBuf> =
            old_path.into_iter().chain(new_path).chain([file.to_owned()]).collect();
        let old_directory = definition.and_then(|definition| definition.directory.as_ref());
        let elsewhere =
            Vec::from_iter(old_directory.zip(written).map(|(old, path)| old.join(path)));
        // A kept build is copied too, so that the policy never depends on a directory of builds or on a cache.
        let copy = || {
            let source = components::find(&elsewhere, digits).or_else(|| {
                components::find_kept(
                    &[&places[..], &elsewhere].concat(),
                    self.kept_directories,
                    digits,
                )
            })?;
            Some(self.copies.add(source, digits, file))
        };
        components::find(&places, digits).or_else(copy).ok_or_else(|| {
            let example = places[0].with_file_name(format!("{name}-{digits}.wasm"));
            format!(
                "the earlier component of plugin `{name}` was overwritten or removed. Save that build as {}, and \
                 run this command again. Its SHA-256 begins with {digits}. A gateway that has served it keeps a copy \
                 in `components` in its cache directory, unless that is read-only",
                example.display()
            )
        })
    }

    /// Returns the name that the definition has in the new policy. An equal one is not added again.
    fn add(&mut self, section: Section, old_name: &str, fields: Value, file: &Arc<Path>) -> String {
        let stem = old_name.split_once(SUFFIX).map_or(old_name, |(stem, _)| stem);
        let mut name = old_name.to_owned();
        let mut number = 1;
        while let Some(taken) = self.fields_of(section, &name) {
            if *taken == fields {
                return name;
            }
            name = if number == 1 {
                format!("{stem}{SUFFIX}")
            } else {
                format!("{stem}{SUFFIX}-{number}")
            };
            number += 1;
        }
        self.added.insert((section, name.clone()), (Arc::clone(file), fields));
        name
    }

    fn fields_of(&self, section: Section, name: &str) -> Option<&Value> {
        let added = self.added.get(&(section, name.to_owned())).map(|(_, fields)| fields);
        added.or_else(|| Some(&self.after.set.written.get(section, name)?.fields))
    }
}

/// Sorts the fields as `PluginSpec::config_json` does, so that equal configs have equal digests.
fn sorted(config: &Value) -> Value {
    let mut config = config.clone();
    config.sort_all_objects();
    config
}
