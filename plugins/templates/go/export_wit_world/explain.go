package export_wit_world

import (
	"runtime"
	"strconv"
	"strings"

	log "order-key/gateway/oncegate_plugin_log"
)

// explain says why the plugin panics. A panic is a trap, which has no message. The gateway shows
// the last logged error instead.
func explain() {
	failed := recover()
	if failed == nil {
		return
	}
	message := "panic"
	switch failed := failed.(type) {
	case error:
		message += ": " + failed.Error()
	case string:
		message += ": " + failed
	}
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(2, callers)])
	for frame, more := frames.Next(); more; frame, more = frames.Next() {
		if !strings.HasPrefix(frame.Function, "runtime.") {
			message += ", in " + frame.Function + ", line " + strconv.Itoa(frame.Line)
			break
		}
	}
	log.Write(log.LevelError, message)
	panic(failed)
}
