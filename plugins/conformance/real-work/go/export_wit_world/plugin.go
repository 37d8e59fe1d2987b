// Package export_wit_world is the plugin. A summary of a payroll in CSV is the key.
package export_wit_world

import (
	"bytes"
	"encoding/csv"
	"fmt"
	"net/http"
	"strconv"
	"unicode/utf8"

	body "order-key/gateway/oncegate_plugin_body"
	. "order-key/gateway/oncegate_plugin_types"

	. "go.bytecodealliance.org/pkg/wit/types"
	"golang.org/x/text/encoding/unicode"
)

func Configure(config string) Result[Manifest, []Problem] {
	return Ok[Manifest, []Problem](Manifest{Name: "order-key", Version: "1.0.0", Needs: NeedsBody})
}

func Derive() Result[Decision, string] {
	defer explain()
	content := body.ReadAll().Ok()
	// net/http links the functions of WASI for directories and sockets.
	if body.ContentType().SomeOr("") != "text/csv" || http.DetectContentType(content) == "application/zip" {
		return Ok[Decision, string](MakeDecisionPass())
	}
	rows, err := csv.NewReader(unicode.UTF8BOM.NewDecoder().Reader(bytes.NewReader(content))).ReadAll()
	if err != nil {
		return Ok[Decision, string](MakeDecisionPass())
	}
	sum := 0
	for _, row := range rows[1:] {
		amount, _ := strconv.Atoi(row[2])
		sum += amount
	}
	key := fmt.Sprintf("%d-%d-%d", len(rows)-1, sum, utf8.RuneCountInString(rows[len(rows)-1][0]))
	return Ok[Decision, string](MakeDecisionTrack(Tracking{Key: MakeKeySourceClient(key), RetentionMs: None[uint64]()}))
}
