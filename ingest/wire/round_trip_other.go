//go:build !linux

package wire

import "time"

// RoundTrip is 0, since only Linux is asked for the round trip of a connection.
func (*Request) RoundTrip() time.Duration { return 0 }
