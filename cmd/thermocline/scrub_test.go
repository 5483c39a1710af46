package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestScrubTellsWhatIsFoundWhileABrokerIsAway(t *testing.T) {
	away := httptest.NewServer(http.NotFoundHandler())
	away.Close()
	here := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, `{"shard":1,"report":{"damaged":1,"damage":[{"object":"lost.seg","problem":"missing"}]}}`)
	}))
	defer here.Close()
	hosts := away.Listener.Addr().String() + "," + here.Listener.Addr().String()
	out, err := execute(t, "", "scrub", "--http", hosts)
	if !strings.Contains(out, "lost.seg") {
		t.Errorf("expected the damaged object that the other broker names, found %q", out)
	}
	for _, want := range []string{"no broker answers at " + away.Listener.Addr().String(), "1 damaged object found"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("expected an error with %q, found %v", want, err)
		}
	}
}

func TestScrubNamesNoBrokerForAShardWithoutALeader(t *testing.T) {
	here := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintln(w, `{"shard":7,"leader":-1}`)
	}))
	defer here.Close()
	_, err := execute(t, "", "scrub", "--http", here.Listener.Addr().String())
	if err == nil || !strings.Contains(err.Error(), "shard 7 was not looked at: nobody leads it") {
		t.Errorf("expected an error that nobody leads shard 7, found %v", err)
	}
}
