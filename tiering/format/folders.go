package format

import "strings"

// Folder is a kind of object below a cluster's prefix. Its owner builds keys from it, and so does whoever copies,
// compares or deletes objects of all kinds. A few are single objects.
type Folder string

// The folders that have no Kind. The package's comment draws their keys.
const (
	FolderCheckpoints   Folder = "cuts/"
	FolderSchemaEntries Folder = "schemas/entries/"
	FolderSchemaPacks   Folder = "schemas/packs/"
	FolderTables        Folder = "tables/"
	FolderOutliving     Folder = "outliving/"
	FolderInSync        Folder = "insync/"
	FolderProgress      Folder = "progress/"
	FolderErasure       Folder = "erasure/"
	FolderMoves         Folder = "moves/"
	FolderHandovers     Folder = "handovers/"

	FolderCopyState      Folder = "copy.json"
	FolderSpareCopyState Folder = "copy.spare.json"
	FolderPromoted       Folder = "promoted"
)

// TableHint is the one object of a table that is replaced, below the table's prefix.
const TableHint = "metadata/version-hint.text"

// Handling says how an object may be treated by those who do not know its content.
type Handling uint8

// The handlings.
const (
	// Unknown objects are not ours, or of a later version. They move with the cluster.
	Unknown Handling = iota
	// Unique objects have names that are never used twice. Any store's object of that name is the same.
	Unique
	// Numbered objects never change, but a restored cluster may give their names to others.
	Numbered
	// Replaced objects change under their names, so equal sizes prove nothing.
	Replaced
	// Local objects tell of the store's time as a copy. They are false in any other store.
	Local
)

// Layout is a row of the table of folders.
type Layout struct {
	Folder   Folder
	Handling Handling
}

// layouts are all that a cluster has in its store.
var layouts = []Layout{
	{KindSegment.Folder(), Unique},
	{KindRun.Folder(), Unique},
	{KindFence.Folder(), Unique},
	{KindSnapshot.Folder(), Unique},
	{KindList.Folder(), Unique},
	{FolderCheckpoints, Numbered},
	{FolderSchemaEntries, Numbered},
	{FolderSchemaPacks, Numbered},
	{FolderTables, Numbered},
	{FolderOutliving, Replaced},
	{FolderInSync, Numbered},
	{FolderProgress, Replaced},
	{FolderErasure, Replaced},
	{FolderMoves, Replaced},
	{FolderHandovers, Replaced},
	{FolderCopyState, Local},
	{FolderSpareCopyState, Local},
	{FolderPromoted, Local},
}

// Folder is that of the kind's objects.
func (k Kind) Folder() Folder { return Folder(kindFolders[k] + "/") }

// In returns the listing prefix of a cluster's folder, or the whole key of a single object.
func (f Folder) In(cluster string) string { return ObjectKey(cluster, string(f)) }

// LayoutOf returns the row of a whole key. It is the zero value for a key in none of the folders.
func LayoutOf(key string) Layout {
	_, name, _ := strings.Cut(key, "/")

	for _, l := range layouts {
		isFolder := strings.HasSuffix(string(l.Folder), "/")
		if name != string(l.Folder) && (!isFolder || !strings.HasPrefix(name, string(l.Folder))) {
			continue
		}

		if l.Folder == FolderTables && strings.HasSuffix(name, "/"+TableHint) {
			l.Handling = Replaced
		}
		return l
	}
	return Layout{}
}
