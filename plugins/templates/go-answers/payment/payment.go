// Package payment knows what the payments service says about a payment. It does not call the
// gateway, so `go test` runs without one.
package payment

import "strings"

// What became of a payment.
type State int

const (
	Unknown State = iota
	// It was made.
	Booked
	// It was accepted, and will be made or refused later.
	Pending
	// It was not accepted, and never will be.
	Refused
)

// Of reads the field `state` of a response. `json` is JSON text: a string with its quotes, or
// nothing.
func Of(json string) State {
	switch json {
	case `"booked"`:
		return Booked
	case `"pending"`:
		return Pending
	case `"busy"`:
		return Refused
	}
	return Unknown
}

// Listed reads the list of the payments with one key. The service lists a payment before it does
// anything, so an empty list proves that no payment was made. `first` is the state of the first
// payment.
func Listed(list, first string) State {
	if list == "[]" {
		return Refused
	}
	return Of(first)
}

// Path is where the service lists the payments with this key.
func Path(key string) string {
	const digits = "0123456789ABCDEF"
	var path strings.Builder
	path.WriteString("/v1/payments?key=")
	for _, b := range []byte(key) {
		if '0' <= b && b <= '9' || 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' {
			path.WriteByte(b)
		} else {
			path.Write([]byte{'%', digits[b>>4], digits[b&15]})
		}
	}
	return path.String()
}
