package source

// Strictness says how closely a schema is held to the specification of its format.
// Each level accepts all that the one before does, and reads it in the same way.
type Strictness int

const (
	// Strict accepts what the specification allows.
	Strict Strictness = iota
	// Lax also accepts the mistakes that Confluent's registry lets pass in a new schema.
	Lax
	// Stored is for a schema that a registry has accepted, this one or another. Records may name it,
	// so it is refused only if they could not be read by it.
	Stored
)
