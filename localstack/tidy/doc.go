// Package tidy holds the rules that the whole tree must keep, as tests:
// families and their imports, formatting, forbidden calls, documented exports, the size of types.
package tidy
