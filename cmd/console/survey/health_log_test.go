package survey

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

func TestALastingFindingIsLoggedOnce(t *testing.T) {
	var said strings.Builder
	l := healthLog{log: slog.New(slog.NewTextHandler(&said, nil))}
	lasting, notice := Finding{Level: Critical, What: "lasting", Do: "act"}, Finding{Level: Notice, What: "notice"}

	l.note(t.Context(), []Finding{lasting, notice, {Level: Warning, What: "passing"}})
	l.note(t.Context(), []Finding{lasting, notice})
	l.note(t.Context(), []Finding{lasting, notice})

	if strings.Count(said.String(), "\n") != 1 || !strings.Contains(said.String(), "what=lasting do=act") {
		t.Errorf("expected one line, on the lasting finding; found %q", said.String())
	}
}

func TestAFindingLastsWhileItsFiguresChange(t *testing.T) {
	var said strings.Builder
	l := healthLog{log: slog.New(slog.NewTextHandler(&said, nil))}

	// A rolling restart has another broker behind at each survey, which does not last.
	for i := range 3 {
		l.note(t.Context(), []Finding{
			{Level: Warning, What: fmt.Sprintf("The log of broker 1 is %d %% full.", 80+i)},
			{Level: Warning, What: fmt.Sprintf("Broker %d is behind.", 1+i)},
		})
	}

	if strings.Count(said.String(), "\n") != 1 || !strings.Contains(said.String(), "81 % full") {
		t.Errorf("expected one line, on the log that fills; found %q", said.String())
	}
}
