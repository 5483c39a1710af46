// Package demo holds the demonstration on real input: demo.sh, what `thermocline dev --demo`
// does, and the events that they publish (data/ATTRIBUTION.md says where they come from).
package demo
