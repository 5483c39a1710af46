package storecopy

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

const handoverVersion = 1

// Stage is how far a second site has taken a cluster's place.
type Stage string

// The stages of a Handover.
const (
	// Closing asks the cluster to refuse writes, and to upload all that it has.
	Closing Stage = "closing"
	// Cancelled lets it take writes again.
	Cancelled Stage = "cancelled"
	// Replaced says that the second site is the cluster. The first one deletes no records any more.
	Replaced Stage = "replaced"
	// Discarded says that the first site's store is a copy of the second one's. It writes nothing any more.
	Discarded Stage = "discarded"
)

// Handover is what a promotion tells one life of a cluster.
type Handover struct {
	V     int   `json:"v"`
	Stage Stage `json:"stage"`
	// Token names a request to close. The shards keep it in their snapshots.
	Token uint64 `json:"token"`
	// At orders the handovers of one life.
	At time.Time `json:"at"`
	// Store is the URL of the promoted copy, without secrets.
	Store string `json:"store"`
	// Beyond is higher than every offset that the promoted site had when it told of itself, and than those of the
	// sites whose handovers this one has replaced. It is 0 if that is not known. Release 0.3.0 leaves it out.
	Beyond int64 `json:"beyond,omitempty"`
	// Since is when the store got the token, by its own clock, in Unix ms. Only a final handover has it, since
	// that replaces the request. It is sinceWritten if there was none. Release 0.3.0 leaves it out.
	Since int64 `json:"since,omitempty"`
	// Compared is the checksum of the promoted site's ends against which the store was held before it was Discarded.
	// Release 0.3.0 leaves it out.
	Compared uint32 `json:"compared,omitempty"`

	// displaced tells that only this handover's spare is left. Its own key is gone, or has an earlier stage.
	displaced bool
	// lapsed tells that this key closes nothing either. Brokers of 0.3.0 do not know the spare, and may be open then.
	lapsed bool
}

// sinceWritten stands for the time of the handover's own object.
const sinceWritten = -1

// Closes tells whether the cluster must refuse writes. h may be nil.
func (h *Handover) Closes() bool { return h != nil && h.Stage != Cancelled }

// ClosesFor returns the token for which shards must be closed, or 0. h may be nil.
func (h *Handover) ClosesFor() uint64 {
	if !h.Closes() {
		return 0
	}
	return h.Token
}

// Final tells whether the second site has taken over. h may be nil.
func (h *Handover) Final() bool { return h.Closes() && h.Stage != Closing }

// after tells whether h takes the place of another handover. Either may be nil.
func (h *Handover) after(other *Handover) bool {
	switch {
	case h == nil || other == nil:
		return h != nil
	case h.Final() != other.Final(): // nothing undoes a promotion
		return h.Final()
	}
	return h.At.After(other.At)
}

// WriteOver writes h into a store that others write too, unless that has a later handover. The higher Beyond stays.
// Only a final one replaces one that is damaged, which may have been final itself.
func (h *Handover) WriteOver(ctx context.Context, store object.Store, cluster, owner string) error {
	there, err := ReadHandover(ctx, store, cluster, owner)
	if h.Final() && errors.Is(err, format.ErrCorrupt) {
		there, err = nil, nil
	}
	if err != nil || h == nil {
		return err
	}

	merged := *h
	if there != nil {
		if !h.after(there) || there.Stage == Discarded {
			merged = *there
		}
		merged.Beyond = max(h.Beyond, there.Beyond)

		if merged == *there && !there.displaced {
			return nil
		}
	}

	merged.Since = 0
	if merged.Final() {
		merged.Since = sinceWritten
	}
	if merged.Final() && there.ClosesFor() == merged.Token && !there.lapsed {
		// The fence must not wait for this. The later time only makes fewer snapshots count.
		if since, err := there.HeldSince(ctx, store, cluster, owner); err == nil {
			merged.Since = since
		}

		// If another writer has replaced the request meanwhile, that was the time of its own write. It has recorded the right one.
		if !there.Final() {
			if now, err := ReadHandover(ctx, store, cluster, owner); err == nil && now.Final() {
				return h.WriteOver(ctx, store, cluster, owner)
			}
		}
	}
	return WriteHandover(ctx, store, cluster, owner, &merged)
}

// HeldSince tells since when the store that h was read from has had its token without a break, by that store's
// clock, in Unix ms. Shards may have been open before that. It is 0 if the store does not tell.
func (h *Handover) HeldSince(ctx context.Context, store object.Store, cluster, owner string) (int64, error) {
	if h.lapsed {
		return math.MaxInt64, nil
	}
	if h.Final() && h.Since != sinceWritten {
		return h.Since, nil
	}

	info, err := store.Head(ctx, HandoverKey(cluster, owner))
	return info.ModifiedUnixMilli, err
}

// Decide settles for good whether the promotion with h's token is carried out or cancelled, whichever command
// asks first. It returns the stage that has won.
func (h *Handover) Decide(ctx context.Context, store object.Store, cluster, owner string) (Stage, error) {
	key, body := h.decisionKey(cluster, owner), []byte(h.Stage)

	err := store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(body)})
	if !errors.Is(err, object.ErrExists) {
		return h.Stage, err
	}
	return h.Decision(ctx, store, cluster, owner)
}

// Decision returns the stage that Decide has settled on, or object.ErrNotFound.
func (h *Handover) Decision(ctx context.Context, store object.Store, cluster, owner string) (Stage, error) {
	key := h.decisionKey(cluster, owner)

	body, err := readSmall(ctx, store, key)
	if err != nil && !errors.Is(err, object.ErrRange) {
		return "", err
	}
	if won := Stage(body); won == Replaced || won == Cancelled {
		return won, nil
	}
	return "", fmt.Errorf("%s: expected %q or %q, found %.40q. Delete it while no other promotion runs, and run this again: %w", key, Replaced, Cancelled, body, format.ErrCorrupt)
}

func (h *Handover) decisionKey(cluster, owner string) string {
	return fmt.Sprintf("%s.%d", HandoverKey(cluster, owner), h.Token)
}

// DecidedIn tells whether a store is the copy whose promotion has written h. Others may have been told of it.
func (h *Handover) DecidedIn(ctx context.Context, store object.Store, cluster, owner string) (bool, error) {
	return exists(ctx, store, h.decisionKey(cluster, owner))
}

// exists is for an object whose presence decides something. A web server in the store's place has every key.
func exists(ctx context.Context, store object.Store, key string) (bool, error) {
	_, err := store.Head(ctx, key)
	if errors.Is(err, object.ErrNotFound) {
		return false, nil
	}

	if err == nil {
		err = checkListed(ctx, store, key)
	}
	return err == nil, err
}

// HandoversPrefix begins the keys of what promotions have written about a cluster's lives.
func HandoversPrefix(cluster string) string { return format.FolderHandovers.In(cluster) }

// HandoverKey is the key of the Handover for the life of an owner. Clusters of the first release have no owner.
func HandoverKey(cluster, owner string) string {
	return HandoversPrefix(cluster) + cmp.Or(owner, FirstOwner)
}

// FirstOwner stands for the owner of such a cluster.
const FirstOwner = "first"

// ReadHandoverOfAny is ReadHandover, unless a former owner of the cluster was replaced for good.
func ReadHandoverOfAny(ctx context.Context, store object.Store, cluster, owner string, former []string) (*Handover, error) {
	return handoverOfAny(owner, former, func(owner string) (*Handover, error) { return ReadHandover(ctx, store, cluster, owner) })
}

func handoverOfAny(owner string, former []string, read func(owner string) (*Handover, error)) (*Handover, error) {
	own, err := read(owner)
	if err != nil || own.Final() {
		return own, err
	}

	for _, earlier := range former {
		if h, err := read(earlier); err != nil || h.Final() {
			return h, err
		}
	}
	return own, nil
}

// finalKey is the key of a final handover's spare. A store may finish a PUT long after its sender has given up. So a
// cancellation of 12:00 can arrive at 12:03, and replace the final handover of 12:02. No such PUT has this key.
func finalKey(cluster, owner string) string { return HandoverKey(cluster, owner) + finalSuffix }

const finalSuffix = ".final"

// ReadHandover returns what a store says to a life of a cluster, or nil. If that cannot be understood, the error is an UnreadableError.
func ReadHandover(ctx context.Context, store object.Store, cluster, owner string) (*Handover, error) {
	return readHandover(ctx, store, cluster, owner, true)
}

// readHandover asks for a spare without a handover only if it is thorough. That halves the polls of a copier, and of a site that is open.
func readHandover(ctx context.Context, store object.Store, cluster, owner string, thorough bool) (*Handover, error) {
	h, err := readHandoverAt(ctx, store, HandoverKey(cluster, owner))
	if err != nil || h.Final() || h == nil && !thorough {
		return h, err
	}

	spare, err := readHandoverAt(ctx, store, finalKey(cluster, owner))
	if err != nil {
		return nil, err
	}
	if !spare.Final() {
		return h, nil
	}

	// A request to close is also what a reader finds there between the two PUTs of a final handover.
	spare.displaced, spare.lapsed = true, !h.Closes()
	return spare, nil
}

func readHandoverAt(ctx context.Context, store object.Store, key string) (*Handover, error) {
	body, err := readIntact(ctx, store, key, readHandoverBytes)

	var h *Handover
	switch {
	case errors.Is(err, object.ErrNotFound):
		return nil, nil
	case errors.Is(err, object.ErrRange):
		err = damagedHandover(key, "an empty object")
	case errors.Is(err, object.ErrCorrupt), errors.Is(err, format.ErrCorrupt):
		err = damagedHandover(key, err.Error())
	case err != nil:
		return nil, err
	default:
		h, err = parseHandover(key, body)
	}

	if err != nil {
		return nil, cmp.Or(checkListed(ctx, store, key), err)
	}
	return h, nil
}

func readHandoverBytes(ctx context.Context, store object.Store, key string) ([]byte, error) {
	const bytesMax = 4 << 10

	body := make([]byte, bytesMax)
	n, err := store.GetRange(ctx, key, 0, body)
	return body[:n], err
}

// beyondMax leaves room for a skip from there.
const beyondMax = 1 << 62

func parseHandover(key string, body []byte) (*Handover, error) {
	// A later version may give the other fields other types.
	var head struct{ V int }
	if err := json.Unmarshal(body, &head); err == nil && head.V > handoverVersion {
		return nil, laterHandover(key, fmt.Sprintf("expected version %d, found %d", handoverVersion, head.V))
	}

	h := &Handover{}
	if err := json.Unmarshal(body, h); err != nil || h.V < 1 || h.Token == 0 || h.Stage == "" || h.Beyond > beyondMax {
		return nil, damagedHandover(key, fmt.Sprintf("%.40q", body))
	}

	if known := []Stage{Closing, Cancelled, Replaced, Discarded}; !slices.Contains(known, h.Stage) {
		return nil, laterHandover(key, fmt.Sprintf("expected one of the stages %v, found %.40q", known, h.Stage))
	}
	return h, nil
}

// checkListed fails unless a listing shows an object too. Otherwise something has responded in the store's place,
// such as a proxy with a page of its own. That is an outage, and says nothing about the object.
func checkListed(ctx context.Context, store object.Store, key string) error {
	listed := false
	err := store.List(ctx, key, "", func(i object.Info) bool {
		listed = i.Key == key
		return false
	})
	if err != nil || listed {
		return err
	}
	return object.NewError("get", key, object.ErrUnavailable, errors.New("something has responded for an object that the store does not list"))
}

// UnreadableError tells of a handover that exists, and may say anything.
type UnreadableError struct {
	// What names the object and its fault. Remedy is in whole sentences.
	What, Remedy string
	// kind is format.ErrCorrupt or format.ErrVersion.
	kind error
}

// Error implements error.
func (e *UnreadableError) Error() string { return e.What + ". " + strings.TrimSuffix(e.Remedy, ".") }

// Unwrap tells damage from a later release's handover.
func (e *UnreadableError) Unwrap() error { return e.kind }

func damagedHandover(key, found string) error {
	return &UnreadableError{
		What: fmt.Sprintf("the handover %s is damaged: expected JSON with a version, a stage and a token, found %s", key, found),
		Remedy: "If the copy was promoted, `thermocline promote --store COPY --old-store OLD` writes it anew; " +
			"if the damage is in the copy, first stop the old site and delete the object. If no promotion holds, delete the object.",
		kind: format.ErrCorrupt,
	}
}

func laterHandover(key, difference string) error {
	return &UnreadableError{
		What: fmt.Sprintf("the handover %s is of a later release: %s", key, difference),
		Remedy: "Use the release that has written it. If there is none, the object is damaged: stop the old site and delete the object. " +
			"If the copy was promoted, then run `thermocline promote --store COPY --old-store OLD`.",
		kind: format.ErrVersion,
	}
}

// Next returns the handover that follows h, which may be nil. A request to close keeps its token until it is cancelled.
func (h *Handover) Next(stage Stage, store string) *Handover {
	next := &Handover{V: handoverVersion, Stage: stage, At: time.Now().UTC(), Store: store}
	if h != nil && !next.At.After(h.At) { // the clocks of two machines differ
		next.At = h.At.Add(time.Millisecond)
	}

	next.Token = uint64(next.At.UnixMilli())
	if h.Closes() {
		next.Token, next.Beyond = h.Token, h.Beyond
	}
	return next
}

// WriteHandover replaces what a store says to a life of a cluster.
func WriteHandover(ctx context.Context, store object.Store, cluster, owner string, h *Handover) error {
	if h.Final() {
		if err := WriteJSON(ctx, store, finalKey(cluster, owner), h); err != nil {
			return err
		}
	}
	return WriteJSON(ctx, store, HandoverKey(cluster, owner), h)
}
