package mirror

import (
	"bufio"
	"context"
	"io"
	"os"
	"sync/atomic"
	"time"

	"thermocline/cmd/cli"
	"thermocline/wal/sleep"
)

// typedAheadWithin is how long lines count as typed before the question.
const typedAheadWithin = 500 * time.Millisecond

func isTerminal(answers io.Reader) bool {
	file, isFile := answers.(*os.File)
	return isFile && cli.IsTerminal(file)
}

// awaitLine returns a channel that gets the result of reading a line. It is called before the question.
// At a terminal it first drops what is there: an Enter during minutes of checks does not say that the clients have stopped.
func awaitLine(ctx context.Context, answers io.Reader, atTerminal bool) <-chan error {
	entered := make(chan error, 1)

	var dropping atomic.Bool
	dropping.Store(atTerminal)

	// A read of the terminal cannot be cancelled. It ends with the process.
	go func() {
		for lines := bufio.NewReader(answers); ; {
			if _, err := lines.ReadString('\n'); err != nil || !dropping.Load() {
				entered <- err
				return
			}
		}
	}()

	if atTerminal {
		sleep.For(ctx, typedAheadWithin)
		dropping.Store(false)
	}
	return entered
}
