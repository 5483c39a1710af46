// Package compat holds this tree against every release (make compat). Each is built from the git history.
//
//   - What was stored with it is there after an upgrade by full stop and by rolling, and after retention has run.
//   - A rolling upgrade can be taken back while one broker still has the release.
//   - Its commands, flags, settings and defaults, Kafka requests, routes, JSON fields, metrics and exported
//     Go names are still there. What is not must be listed with the release, and explained in CHANGELOG.md.
//
// A new release is one more row in releases.
package compat
