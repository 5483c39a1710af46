// Package cli is what all commands have in common: how they find a cluster, how they
// print tables, JSON, names and progress, and how they say that something was refused.
package cli
