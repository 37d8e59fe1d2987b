//! Builds the same plugin in every language, or in those that are named, and compares them. The
//! last line is machine-readable.

use std::process::ExitCode;

use anyhow::{Context, Result, bail, ensure};
use oncegate_scenarios::languages::{LanguageResult, PluginBuilder, head};
use oncegate_test_support::guests::LANGUAGES;

pub(crate) async fn run(named: &[String]) -> Result<ExitCode> {
    for name in named {
        ensure!(LANGUAGES.contains(&name.as_str()), "there is no template for {name}");
    }
    let chosen = LANGUAGES
        .into_iter()
        .filter(|language| named.is_empty() || named.iter().any(|name| name == language));
    let builder = PluginBuilder::open()?;
    println!("{}", head());
    let mut outcomes = Vec::new();
    for language in chosen {
        let outcome = builder.try_out(language).await;
        println!("{outcome}");
        outcomes.push(outcome);
    }
    println!();
    let mut passed = 0;
    for outcome in &outcomes {
        match more(&builder, outcome).await {
            Ok(said) => {
                said.iter().for_each(|said| println!("{said}"));
                passed += 1;
            }
            Err(error) => println!("{}: {error:#}", outcome.language),
        }
    }
    println!("languages: {passed} passed of {}", outcomes.len());
    Ok(if passed == outcomes.len() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// What else the plugins of a language do, if it has passed.
async fn more(builder: &PluginBuilder, outcome: &LanguageResult) -> Result<Vec<String>> {
    if let Some(trouble) = &outcome.trouble {
        bail!("{trouble:#}");
    }
    let responses =
        builder.knows_responses(outcome.language).context("the template for answers")?;
    let chain = builder.serves_the_chain(outcome.language).await.context("the chain")?;
    let refund = builder.serves_a_refund(outcome.language).await;
    let twins = builder.tells_twins_apart(outcome.language).await.context("near twins")?;
    let real_work = builder.does_real_work(outcome.language).await.context("real work")?;
    Ok(responses.into_iter().chain(chain).chain(refund).chain([twins, real_work]).collect())
}
