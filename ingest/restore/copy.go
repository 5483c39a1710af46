package restore

import (
	"thermocline/ingest/restore/internal/storecopy"
)

// What the commands need to keep a second store, from which every checkpoint restores.
type (
	// Copier copies a cluster's store in rounds.
	Copier = storecopy.Copier
	// CopyOptions say what a Copier copies, and where to.
	CopyOptions = storecopy.Options
	// CopyProgress is how far a Copier has come.
	CopyProgress = storecopy.Progress
	// CopyState says how far a copy is whole.
	CopyState = storecopy.State
	// CopyPoint is a state of the source that a copy has whole.
	CopyPoint = storecopy.Point
	// CopyWatcher tells a cluster what has become of its copy.
	CopyWatcher = storecopy.Watcher
	// Fence tells a broker that a second site takes its cluster's place.
	Fence = storecopy.Fence
	// FenceOptions say where a Fence looks.
	FenceOptions = storecopy.FenceOptions
	// Mover moves a running cluster to another store.
	Mover = storecopy.Mover
	// MoveOptions say where a Mover takes a cluster.
	MoveOptions = storecopy.MoveOptions
	// SchemaCheck finds what a store lacks of the schema registry's log.
	SchemaCheck = storecopy.SchemaCheck
)

// The defaults of CopyOptions.
const (
	DefaultCopyInterval = storecopy.DefaultInterval
	DefaultCopyKeep     = storecopy.DefaultKeep
	DefaultCopyParallel = storecopy.DefaultParallel
)

// DefaultPauseLimit is the default of MoveOptions.PauseLimit.
const DefaultPauseLimit = storecopy.DefaultPauseLimit

// The errors that end a Copier.
var (
	ErrCopyLoss     = storecopy.ErrLoss
	ErrCopyPromoted = storecopy.ErrPromoted
	ErrCopyRefused  = storecopy.ErrRefused
)

var (
	// NewCopier returns a Copier that has not begun.
	NewCopier = storecopy.New
	// NewCopyWatcher returns a CopyWatcher that has not begun.
	NewCopyWatcher = storecopy.NewWatcher
	// NewFence returns a Fence that has not begun.
	NewFence = storecopy.NewFence
	// NewMover returns a Mover that has not begun.
	NewMover = storecopy.NewMover
	// GiveUpMove ends a move and its pause, unless the cluster has left the store.
	GiveUpMove = storecopy.GiveUp
	// FenceOf returns the Fence that guards a store, or nil.
	FenceOf = storecopy.FenceOf
	// OpenReadOnly opens a store without writing to it.
	OpenReadOnly = storecopy.OpenReadOnly
	// WarnOfCopyBucket tells what in a bucket's configuration harms a copy.
	WarnOfCopyBucket = storecopy.WarnOfBucket
	// CheckKeepsObjects fails for a store whose bucket is set to delete objects.
	CheckKeepsObjects = storecopy.CheckKeepsObjects
	// CopyStateKey is the key of a copy's CopyState.
	CopyStateKey = storecopy.StateKey
	// PromotedKey is the key of the object that ends a copier.
	PromotedKey = storecopy.PromotedKey
)
