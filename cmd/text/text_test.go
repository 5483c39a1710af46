package text

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestDecodeAsLosesNoLetter(t *testing.T) {
	for _, c := range []struct{ raw, encoding, want string }{
		{"a\nM\xfcller", "windows-1252", "a\nMüller"},
		{"\ufeffMüller", "windows-1252", "Müller"},
		{"a\x00\xfc\x00", Auto, "aü"},
		{"a\nM\xfcller", Auto, "line 2 is not UTF-8"},
		{"a\nM\xfcller", Raw, "line 2 is not UTF-8"},
		{"a\n\n\x81", "windows-1252", "line 3: the byte 0x81"},
	} {
		got, err := DecodeAs([]byte(c.raw), c.encoding)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%q as %s: expected %q, found %q", c.raw, c.encoding, c.want, got)
		}
	}
}

func TestReadFileHasALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "large")
	if err := os.WriteFile(path, make([]byte, maxFileBytes+1), 0o600); err != nil {
		t.Fatal(err)
	}

	if _, err := ReadFile(path); err == nil || !strings.Contains(err.Error(), "at most 16 MiB") {
		t.Errorf("expected a refusal, found %v", err)
	}
}

func TestPropertiesHaveALimit(t *testing.T) {
	full := strings.Repeat("a=b\n", maxSettings)

	if settings, err := (File{Text: full + "# comment\n"}).Properties(); err != nil || len(settings) != maxSettings {
		t.Errorf("at the limit: expected all settings, found %d and %v", len(settings), err)
	}
	if _, err := (File{Text: full + "a=b\n"}).Properties(); err == nil || !strings.Contains(err.Error(), "line 100001") {
		t.Errorf("past the limit: expected a refusal, found %v", err)
	}
}

func TestNormalize(t *testing.T) {
	for name, raw := range map[string]string{
		"UTF-16":               "\xff\xfea\x00\r\x00\n\x00b\x00",
		"joined files":         "\ufeffa\n\ufeffb",
		"joined Windows files": "\ufeffa\r\n\ufeffb",
	} {
		if got := string(Normalize([]byte(raw))); got != "a\nb" {
			t.Errorf("%s: expected two plain lines, found %q", name, got)
		}
	}
}
