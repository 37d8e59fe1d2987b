// Package export_wit_world is the plugin: it interprets the responses of the payments service. The
// generated code calls these functions by their names.
package export_wit_world

import (
	answer "order-key/gateway/oncegate_plugin_answer"
	tools "order-key/gateway/oncegate_plugin_tools"
	. "order-key/gateway/oncegate_plugin_types"
	"order-key/payment"

	. "go.bytecodealliance.org/pkg/wit/types"
)

// A response that is not final is kept only as long as a client waits for it.
const pendingMs uint64 = 60_000

func Configure(config string) Result[Manifest, []Problem] {
	if all := tools.CanonicalJson(config); all.IsErr() || all.Ok() != "{}" {
		return Err[Manifest]([]Problem{{Message: "unknown setting; there are none"}})
	}
	return Ok[Manifest, []Problem](Manifest{Name: "order-key", Version: "1.0.0"})
}

// Derive finds no key, because another plugin of the route does that.
func Derive() Result[Decision, string] {
	return Ok[Decision, string](MakeDecisionPass())
}

// Settle says what the response to a payment request means.
func Settle() Result[Option[Settlement], string] {
	settled := Settlement{Keep: true, RetentionMs: None[uint64]()}
	switch payment.Of(json("/state")) {
	case payment.Booked:
		settled.Meaning = MeaningStore
	case payment.Pending:
		settled.Meaning = MeaningStore
		settled.RetentionMs = Some(pendingMs)
	case payment.Refused:
		settled.Meaning = MeaningRelease
	default:
		// The route's settings decide.
		return Ok[Option[Settlement], string](None[Settlement]())
	}
	return Ok[Option[Settlement], string](Some(settled))
}

// Ask builds the probe request for a payment whose response was lost.
func Ask(about Question) Result[Option[ProbeRequest], string] {
	return Ok[Option[ProbeRequest], string](Some(ProbeRequest{
		Method:  "GET",
		Path:    payment.Path(about.Key),
		Headers: []Tuple2[string, string]{{F0: "accept", F1: "application/json"}},
	}))
}

// Judge reads the response to the probe. Return `never-happened` only if it is certain, because the
// gateway then sends the payment again.
func Judge(about Question) Result[Finding, string] {
	finding := FindingUnknown
	switch payment.Listed(json(""), json("/0/state")) {
	case payment.Booked:
		finding = FindingCompleted
	case payment.Refused:
		finding = FindingNeverHappened
	}
	return Ok[Finding, string](finding)
}

// json is a value from the response as canonical JSON, or empty if it is missing.
func json(pointer string) string {
	if found := answer.Json(pointer); found.IsOk() && found.Ok().IsSome() {
		return found.Ok().Some()
	}
	return ""
}
