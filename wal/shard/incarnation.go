package shard

// A shard that is rebuilt from a survivor, or restored from the store, goes on as another
// incarnation: its log need not continue what other replicas have committed. Every
// message and record carries the incarnation in its term, which leaps by more elections
// than any replica can have missed.
const (
	incarnationTerms = 1_000_000
	incarnationLeap  = incarnationTerms / 2
)

// FirstTerm is the term with which an incarnation begins.
func FirstTerm(incarnation uint32) uint64 { return uint64(incarnation) * incarnationTerms }

// NextIncarnation is the first one that is later than term, and than all terms that a
// majority may have gone through since.
func NextIncarnation(term uint64) uint32 {
	return uint32((term+incarnationLeap+incarnationLeap/2)/incarnationTerms) + 1
}

// LaterIncarnation tells whether term is of a later incarnation than the term own.
func LaterIncarnation(term, own uint64) bool { return term > own && term-own >= incarnationLeap }
