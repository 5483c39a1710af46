package mirror

import "testing"

// A command is copied from the terminal, which shows none of these as it is.
func TestAPrintedNameHasNoInvisibleCharacter(t *testing.T) {
	for name, expected := range map[string]string{
		"billing\r": `$'billing\015'`,
		"\x1b[2J":   `$'\033[2J'`,
		"a\u00a0b":  `$'a\302\240b'`,
		"größe":     `'größe'`,
	} {
		if found := shellWord(name); found != expected {
			t.Errorf("%q: expected %q, found %q", name, expected, found)
		}
	}
}
