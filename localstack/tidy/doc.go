// Package tidy holds the rules that the whole tree must keep, as tests:
// families and their imports, formatting, forbidden calls, documented exports, sizes.
package tidy
