package reader

import (
	"crypto/sha256"
	"encoding/binary"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// State is the state of a shard; partition.Set is one.
type State interface {
	View(partition.Key) (partition.View, bool)
	Manifest() *format.Manifest
	// Transactional tells whether there have ever been transactions in the shard.
	Transactional() bool
}

// Answers are what a broker with shards tells readers.
type Answers struct {
	// Led returns the state of a shard that this broker leads and may answer for.
	Led func(metadata.ShardID) (State, bool)
	// ProducerIDs takes a block of ids, and returns the first; false if it cannot now.
	ProducerIDs func() (int64, bool)
	// Visits, if set, gets the fetches that readers report.
	Visits *Visits

	mu    sync.Mutex
	known map[metadata.ShardID]*knownManifest
}

// knownManifest is a shard's newest manifest as it was sent last.
type knownManifest struct {
	manifest *format.Manifest
	digest   digest
	encoded  []byte
}

// To answers one question.
func (a *Answers) To(question []byte) []byte {
	if len(question) == 0 {
		return nil
	}
	asked := question[0]
	if len(question) < 2 || asked < firstVersion || asked > version {
		return []byte{version}
	}
	answer := []byte{asked}
	switch question[1] {
	case askIDs:
		if first, ok := a.ProducerIDs(); ok {
			answer = binary.AppendUvarint(answer, uint64(first))
		}
	case askBounds:
		shards, err := decodeQuestion(asked, question[2:])
		if err != nil {
			return answer
		}
		for i := range shards {
			if a.Visits != nil {
				a.Visits.report(shards[i].parts, time.Now())
			}
			answer = appendShardAnswer(answer, a.shard(asked, &shards[i]))
		}
	}
	return answer
}

func (a *Answers) shard(asked byte, q *shardQuestion) *shardAnswer {
	state, led := a.Led(q.shard)
	if !led || asked == firstVersion && state.Transactional() {
		return &shardAnswer{} // an older reader would show what was aborted
	}
	// All bounds are of one manifest: a segment may be committed in between.
	answer := &shardAnswer{manifest: asKnown, bounds: make([]bounds, len(q.parts))}
	manifest := state.Manifest()
	for again := true; again; {
		again = false
		for i, p := range q.parts {
			v, ok := state.View(p.key)
			if answer.bounds[i] = (bounds{}); !ok {
				continue
			}
			if again = v.Manifest != manifest; again {
				manifest = v.Manifest
				break
			}
			answer.bounds[i] = bounds{
				exists: true, gaps: v.MayHaveGaps(),
				ref: v.Ref, logStart: v.LogStart, tieredEnd: v.TieredEnd, hw: v.HW, lso: v.LSO, epoch: v.Epoch, loans: v.Loans,
			}
			if asked >= cleanedVersion {
				answer.bounds[i].cleanedTo = v.CleanedTo
			}
			if p.from >= 0 {
				answer.bounds[i].aborted = v.Aborted(p.from, min(v.LSO, v.TieredEnd))
			}
		}
	}
	if known := a.encode(q.shard, manifest); known.digest != q.known {
		answer.manifest, answer.digest, answer.encoded = follows, known.digest, known.encoded
	}
	return answer
}

// encode encodes a manifest once for all readers.
func (a *Answers) encode(shard metadata.ShardID, m *format.Manifest) *knownManifest {
	a.mu.Lock()
	defer a.mu.Unlock()
	if k := a.known[shard]; k != nil && k.manifest == m {
		return k
	}
	k := &knownManifest{manifest: m, encoded: format.AppendManifest(nil, m)}
	sum := sha256.Sum256(k.encoded)
	copy(k.digest[:], sum[:])
	if a.known == nil {
		a.known = map[metadata.ShardID]*knownManifest{}
	}
	a.known[shard] = k
	return k
}
