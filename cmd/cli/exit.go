package cli

// Interrupted is the end of a command that a signal kept from doing all that it
// was told to. Commands that run until they are stopped end without an error.
type Interrupted struct{ Cause error }

// Error says what was left undone.
func (i Interrupted) Error() string { return i.Cause.Error() }
