// Package system has the calls to the operating system that Linux, macOS and Windows do not share.
//
// Brokers are made for Linux, and run on macOS for trials. On Windows the client commands are what matters:
// a call that only a broker needs fails there with errors.ErrUnsupported, or tells nothing.
package system
