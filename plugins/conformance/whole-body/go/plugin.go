// Package export_wit_world is the plugin. The last line of a batch file is the key.
package export_wit_world

import (
	"bytes"

	body "order-key/gateway/oncegate_plugin_body"
	. "order-key/gateway/oncegate_plugin_types"

	. "go.bytecodealliance.org/pkg/wit/types"
)

func Configure(config string) Result[Manifest, []Problem] {
	defer explain()
	if config != "{}" {
		return Err[Manifest]([]Problem{{Message: "unknown setting; there are none"}})
	}
	manifest := Manifest{Name: "order-key", Version: "1.0.0", Needs: NeedsBody}
	manifest.Attributes = []Tuple2[string, string]{{F0: "asks-for", F1: "a batch file"}}
	return Ok[Manifest, []Problem](manifest)
}

func Derive() Result[Decision, string] {
	defer explain()
	content := body.ReadAll()
	if content.IsErr() {
		return Err[Decision]("the body cannot be read")
	}
	last := content.Ok()[bytes.LastIndexByte(content.Ok(), '\n')+1:]
	key := MakeKeySourceDerived([]Part{MakePartBytes(last)})
	return Ok[Decision, string](MakeDecisionTrack(Tracking{Key: key, RetentionMs: None[uint64]()}))
}
