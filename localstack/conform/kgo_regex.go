package conform

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
)

// franz-go's Test848RegexBrokerResolves subscribes to its two topics and to __consumer_offsets, and stops polling
// once any two have given records. Other tests commit offsets, so it fails whenever the internal topic is not the last.
// In our copy it counts only its own topics, and still demands records of both.
const (
	countsAnyTopic  = "seen[ft.Topic] = true"
	countsOwnTopics = "if slices.Contains(want, ft.Topic) { " + countsAnyTopic + " }"
)

// correctRegexTest changes the copy of franz-go in dir.
func correctRegexTest(dir string) error {
	name := filepath.Join(dir, "pkg", "kgo", "consumer_test.go")
	source, err := os.ReadFile(name)
	if err != nil {
		return err
	}

	if n := bytes.Count(source, []byte(countsAnyTopic)); n != 1 {
		return fmt.Errorf("%s: expected %q once, found it %d times: see whether this version still needs the correction", name, countsAnyTopic, n)
	}
	return os.WriteFile(name, bytes.Replace(source, []byte(countsAnyTopic), []byte(countsOwnTopics), 1), 0o644)
}
