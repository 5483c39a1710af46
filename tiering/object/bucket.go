package object

import "context"

// Severity is how much a Notice matters.
type Severity string

// The severities of a Notice.
const (
	// Note asks for no action.
	Note Severity = "note"
	// Warning means that the bucket keeps what brokers delete, or makes reads slow.
	Warning Severity = "warning"
	// Danger means that the bucket deletes objects that brokers need.
	Danger Severity = "danger"
)

// Notice is something that the operator should know of a bucket's configuration.
type Notice struct {
	Severity Severity `json:"severity"`
	Found    string   `json:"found"`
	Remedy   string   `json:"remedy,omitempty"`
}

// String is the notice in one line.
func (n Notice) String() string {
	if n.Remedy == "" {
		return n.Found
	}
	return n.Found + ": " + n.Remedy
}

// Inspector is what adapters offer beyond Store whose bucket has a configuration.
type Inspector interface {
	// Inspect reads the bucket's versioning, object lock, lifecycle rules and quota. It leaves out
	// what the store does not have or the credentials may not read, which is no error.
	Inspect(ctx context.Context) ([]Notice, error)
	// Notices returns the result of the last Inspect that succeeded.
	Notices() []Notice
}

// Versions is what adapters offer beyond Store whose bucket may be versioned.
type Versions interface {
	// DeleteOldVersions deletes all noncurrent versions and delete markers below prefix, if the store
	// was opened with versions=delete. Delete does that for its keys, unless it is interrupted.
	DeleteOldVersions(ctx context.Context, prefix string) error
}

// Inspect is that of the first Inspector in the chain of wrappers; other stores have no notices.
func Inspect(ctx context.Context, s Store) ([]Notice, error) {
	if bucket, ok := As[Inspector](s); ok {
		return bucket.Inspect(ctx)
	}
	return nil, nil
}

// Notices is like Inspect for the last result.
func Notices(s Store) []Notice {
	if bucket, ok := As[Inspector](s); ok {
		return bucket.Notices()
	}
	return nil
}

// Fallbacks returns those of an Adaptive store as notices.
func Fallbacks(s Store) (notices []Notice) {
	if adaptive, ok := As[Adaptive](s); ok {
		for _, f := range adaptive.Fallbacks() {
			notices = append(notices, Notice{Severity: Note, Found: f})
		}
	}
	return notices
}
