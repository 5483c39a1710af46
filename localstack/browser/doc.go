// Package browser tries the console in Chromium, against brokers that are real processes:
// make browser. Whatever a page logs as an error, and any request to another address,
// fails the test.
//
// Accessibility is judged by axe-core 4.14.1 (MPL-2.0), whose axe.min.js from npm lies
// in testdata, unchanged but for gzip. It is no part of the binary.
package browser
