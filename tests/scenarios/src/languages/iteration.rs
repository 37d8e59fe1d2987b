//! One iteration of a plugin author's loop: edit, build, run.

use std::fmt::{self, Display};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::environment::{BuildEnvironment, text};

/// The durations of one iteration.
pub(super) struct Iteration {
    /// The commands that test and build the plugin.
    built: Duration,
    /// From there to the answers of `oncegate plugin run`.
    answered: Duration,
}

impl Display for Iteration {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{:.1} + {:.1}", self.built.as_secs_f64(), self.answered.as_secs_f64())
    }
}

pub(super) struct Project<'s> {
    environment: &'s BuildEnvironment,
    name: &'s str,
    enter: String,
    prepare: String,
    build: String,
    rest: String,
}

impl<'s> Project<'s> {
    /// Generates the plugin and runs its one-time setup.
    pub(super) fn new(
        environment: &'s BuildEnvironment,
        name: &'s str,
        new: &[&str],
    ) -> Result<Self> {
        let place = environment.place(name);
        for former in [&place, &environment.compiled(name)] {
            if former.exists() {
                fs::remove_dir_all(former)?;
            }
        }
        fs::create_dir_all(environment.place(name).with_file_name(""))?;
        let steps =
            environment.plugin(name, &[&["new"], new, &[&text(&place)]].concat(), 0)?.printed;
        // Cargo would make this one; here it finds what an earlier run has left.
        fs::create_dir_all(environment.kept(name))?;
        symlink(environment.kept(name), place.join("target"))?;

        let (enter, steps) = steps.split_once('\n').context("a folder to go to")?;
        let (before, rest) = steps.split_once("\n\noncegate plugin ").context("what tries it")?;
        let (prepare, build) = before.rsplit_once("\n\n").unwrap_or(("", before));
        let project = Self {
            environment,
            name,
            enter: enter.to_owned(),
            prepare: prepare.to_owned(),
            build: build.to_owned(),
            rest: format!("oncegate plugin {rest}"),
        };
        project.shell(prepare)?;
        Ok(project)
    }

    /// Runs the first iteration, with nothing compiled yet, and then the README's other commands.
    pub(super) fn begin(&self) -> Result<Iteration> {
        let turn = self.turn()?;
        self.shell(&self.rest)?;
        Ok(turn)
    }

    /// Replaces the plugin with the one in its README, which takes the key from the body.
    pub(super) fn change(&self) -> Result<Iteration> {
        let place = self.environment.place(self.name);
        let readme = fs::read_to_string(place.join("README.md"))?;
        let (file, source) = replacement(&readme).context("the README has no second plugin")?;
        fs::write(place.join(file), source)?;
        self.turn()
    }

    /// Builds the plugin in `sources`, which must have each line of the README's section about the whole body.
    pub(super) fn read_whole_body(&self, sources: &Path) -> Result<()> {
        let place = self.environment.place(self.name);
        let readme = fs::read_to_string(place.join("README.md"))?;
        let (file, _) = replacement(&readme).context("the README has no second plugin")?;
        let source = fs::read_to_string(
            sources.join(Path::new(file).file_name().context("a file's name")?),
        )?;
        let section =
            readme.split("## The whole body").nth(1).context("the README has no such section")?;
        for line in section.split("```").nth(1).context("a block of code")?.lines().skip(1) {
            ensure!(
                source.contains(line.trim()),
                "{} lacks the README's line `{line}`",
                sources.display()
            );
        }
        fs::write(place.join(file), source)?;
        self.shell(&self.build)
    }

    /// Copies a folder of sources into the project, and builds it.
    pub(super) fn build_with(&self, sources: &Path) -> Result<()> {
        let folder = sources.file_name().context("a folder's name")?;
        let folder = self.environment.place(self.name).join(folder);
        for entry in fs::read_dir(sources)? {
            let entry = entry?;
            fs::copy(entry.path(), folder.join(entry.file_name()))?;
        }
        self.shell(&self.build)
    }

    /// Copies a directory over the project, adds the packages of its `packages.sh`, and builds it.
    pub(super) fn build_over(&self, sources: &Path) -> Result<()> {
        self.shell(&format!("cp -R '{}/.' .", sources.display()))?;
        if sources.join("packages.sh").exists() {
            self.shell(&format!(". ./packages.sh\n{}", self.prepare))?;
        }
        self.shell(&self.build)
    }

    fn turn(&self) -> Result<Iteration> {
        let began = Instant::now();
        self.shell(&self.build)?;
        let built = began.elapsed();
        let place = self.environment.place(self.name);
        let files = ["order-key.wasm", "requests.jsonl"].map(|file| text(&place.join(file)));
        self.environment.plugin(self.name, &["run", &files[0], &files[1]], 0)?;
        Ok(Iteration { built, answered: began.elapsed().saturating_sub(built) })
    }

    fn shell(&self, commands: &str) -> Result<()> {
        self.environment.shell(self.name, &format!("{}\n{commands}", self.enter))
    }
}

/// The file that a README says to replace, and its new content.
fn replacement(readme: &str) -> Option<(&str, &str)> {
    let (before, block) = readme.split_once("` with this:\n\n```")?;
    let (_, file) = before.rsplit_once('`')?;
    let (source, _) = block.split_once('\n')?.1.split_once("```")?;
    Some((file, source))
}
