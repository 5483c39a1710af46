package main

import (
	"bufio"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"

	"thermocline/metadata/settings"
)

// onTerminal runs a command on a terminal on which an answer is typed, and returns what that shows.
func onTerminal(t *testing.T, answer, command string) (shown string, err error) {
	t.Helper()
	return onTerminalAfter(t, func() {}, answer, command)
}

// onTerminalAfter is onTerminal, where something happens between the question and the answer.
func onTerminalAfter(t *testing.T, meanwhile func(), answer, command string) (shown string, err error) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)
	defer func() { check(keyboard.Close()) }()

	check(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	check(err)
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	check(err)

	screen := make(chan string, 1)
	go func() { screen <- answerWhenAsked(t, keyboard, meanwhile, answer) }()

	cmd := root()
	cmd.SetIn(terminal)
	cmd.SetOut(terminal)
	cmd.SetErr(terminal)
	cmd.SetArgs(strings.Fields(command))
	err = cmd.ExecuteContext(t.Context())

	check(terminal.Close())
	return <-screen, err
}

// answerWhenAsked returns all that the terminal has shown, once its other side is closed.
func answerWhenAsked(t *testing.T, keyboard *os.File, meanwhile func(), answer string) (shown string) {
	screen := bufio.NewReader(keyboard)
	for {
		text, err := screen.ReadString(']')
		shown += text
		if err != nil {
			return shown
		}

		if strings.HasSuffix(text, "[y/N]") {
			meanwhile()
			if _, err := keyboard.WriteString(answer + "\n"); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestAlterAsksBeforeATableLosesRowsOrKeysMove(t *testing.T) {
	s := startSchemaStack(t)
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", s.kafka)

	mustCLI(t, "", strings.Fields("topic create kept -p 1 -c retention.ms=-1 -c thermocline.table=text -c thermocline.table.mode=upsert")...)
	mustCLI(t, "k,at\na,2001-01-01\nb,2001-01-01\nc,2002-01-01\n", strings.Fields("produce kept --input csv --key-field k --timestamp-field at")...)
	mustCLI(t, "", "topic", "roll", "kept", "--wait")

	const start = "topic alter kept -c thermocline.table.start.ms=1000000000000"
	waitFor(t, "the table's rows", func() bool {
		shown, _ := onTerminal(t, "n", "topic alter kept -c thermocline.table.retention.ms=1 -p 2") // With -p it asks while the table is empty too.
		return strings.Contains(shown, "deletes 3 of the 3 rows")
	})

	for _, c := range []struct {
		command, answer, shown string
		asks, changes          bool
	}{
		{start, "", "deletes 2 of the 3 rows", true, false},
		{"topic alter kept -c thermocline.table=off --delete-config thermocline.table.mode", "no", "deletes 3 of the 3 rows", true, false},
		{"topic alter kept -p 2", "n", "keeps their old rows", true, false},
		{"topic alter kept -p 2", "Y", "keeps their old rows", true, true},
		{"topic alter kept -p 3 --yes", "", "keeps their old rows", false, true},
		{"topic alter kept -c thermocline.table.start.ms=1", "", "altered", false, true},
	} {
		before := mustCLI(t, "", "topic", "describe", "kept")
		shown, err := onTerminal(t, c.answer, c.command)
		changed := mustCLI(t, "", "topic", "describe", "kept") != before

		if !strings.Contains(shown, c.shown) || strings.Contains(shown, "Go on?") != c.asks || changed != c.changes || (err == nil) != c.changes {
			t.Errorf("%+v: found %q, a change: %v, and the error %v", c, shown, changed, err)
		}
	}

	var said strings.Builder
	script := root()
	script.SetOut(&said)
	script.SetErr(&said)
	script.SetArgs(strings.Fields(start))
	if err := script.ExecuteContext(t.Context()); err != nil || !strings.HasSuffix(said.String(), "no terminal\naltered kept\n") {
		t.Errorf("expected a script to be told and to go on, found %q and %v", said.String(), err)
	}
}

func TestDeletionsCountATablesRowsAndAsk(t *testing.T) {
	s := startSchemaStack(t)
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", s.kafka)

	mustCLI(t, "", strings.Fields("topic create kept -p 1 -c thermocline.table=text -c thermocline.table.mode=upsert")...)
	mustCLI(t, "k\na\na\nb\nc\n", strings.Fields("produce kept --input csv --key-field k")...)
	mustCLI(t, "", "topic", "roll", "kept", "--wait")
	waitFor(t, "the table's rows", func() bool {
		shown, _ := onTerminal(t, "", "topic empty kept --dry-run")
		return strings.Contains(shown, "deletes 3 of the 3 rows")
	})

	// The record at offset 0 has no row, since the next one has replaced that.
	for _, c := range []struct {
		command, answer, shown string
		asks, deletes          bool
	}{
		{"topic empty kept --with-table", "", "deletes 3 of the 3 rows", true, false},
		{"topic delete kept --with-table", "n", "deletes 3 of the 3 rows", true, false},
		{"topic delete kep? --with-table", "n", "deletes 3 of the 3 rows", true, false},
		{"topic trim kept --before offset:3 --with-table", "n", "deletes 2 of the 3 rows", true, false},
		{"topic trim kept --before offset:1 --with-table", "", "deleted 1 offset", false, true},
		{"topic trim kept --before offset:2 --with-table", "y", "deletes 1 of the 3 rows", true, true},
		{"topic trim kept --before offset:3 --with-table --yes", "", "rows of the topic's table", false, true},
	} {
		before := mustCLI(t, "", "consume", "kept", "-e")
		shown, err := onTerminal(t, c.answer, c.command)
		deleted := mustCLI(t, "", "consume", "kept", "-e") != before

		if !strings.Contains(shown, c.shown) || strings.Contains(shown, "Go on?") != c.asks || deleted != c.deletes || (err == nil) != c.deletes {
			t.Errorf("%+v: found %q, a deletion: %v, and the error %v", c, shown, deleted, err)
		}
	}

	var said strings.Builder
	script := root()
	script.SetOut(&said)
	script.SetErr(&said)
	script.SetArgs(strings.Fields("topic empty kept --with-table"))
	if err := script.ExecuteContext(t.Context()); err != nil || !strings.HasSuffix(said.String(), "no terminal\nemptied kept\n") {
		t.Errorf("expected a script to be told and to go on, found %q and %v", said.String(), err)
	}
}

// A broker that says nothing of the table stands for one of 0.3.0.
func TestAlterAsksIfTheRowsCannotBeCounted(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "kept"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", cluster.ListenAddrs()[0])

	cluster.ControlKey(kmsg.DescribeConfigs.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		topic := kmsg.DescribeConfigsResponseResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "kept"}
		for name, value := range map[string]string{settings.TableValues: "text", settings.TableRetention: "-1", settings.TableErase: "false"} {
			topic.Configs = append(topic.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: &value})
		}
		return &kmsg.DescribeConfigsResponse{Version: request.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{topic}}, nil, true
	})

	changes := make(chan []kmsg.IncrementalAlterConfigsRequestResourceConfig, 2)
	cluster.ControlKey(kmsg.IncrementalAlterConfigs.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		if r := request.(*kmsg.IncrementalAlterConfigsRequest); !r.ValidateOnly {
			changes <- r.Resources[0].Configs
		}
		topic := kmsg.IncrementalAlterConfigsResponseResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "kept"}
		return &kmsg.IncrementalAlterConfigsResponse{Version: request.GetVersion(), Resources: []kmsg.IncrementalAlterConfigsResponseResource{topic}}, nil, true
	})

	shown, err := onTerminal(t, "n", "topic alter kept -c thermocline.table.retention.ms=1000")
	if err == nil || len(changes) > 0 || !strings.Contains(shown, "could not be counted") || !strings.Contains(shown, "Go on?") {
		t.Errorf("expected a question and no change, found %q and %v", shown, err)
	}

	shown, err = onTerminal(t, "n", "topic delete kept --with-table")
	if err == nil || !strings.Contains(shown, "could not be counted") || !strings.Contains(shown, "Go on?") {
		t.Errorf("expected a question and no deletion, found %q and %v", shown, err)
	}

	mustCLI(t, "", "topic", "alter", "kept", "-c", "thermocline.table.erase=true")
	if sent := <-changes; len(sent) != 2 || sent[1].Name != settings.TableDeleted || sent[1].Op != kmsg.IncrementalAlterConfigOpDelete {
		t.Errorf("expected the request to delete the deletions that were ignored, found %+v", sent)
	}
}

func TestDeletingByPatternShowsTheTopicsAndAsks(t *testing.T) {
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", fakeCluster(t))
	mustCLI(t, "", "topic", "create", "test-1", "test-2")

	for _, c := range []struct{ answer, left string }{{"", "seeded test-1 test-2"}, {"n", "seeded test-1 test-2"}, {"y", "seeded"}} {
		shown, err := onTerminal(t, c.answer, "topic delete test-*")
		beforeQuestion, _, asked := strings.Cut(shown, "Go on?")
		if !asked || !strings.Contains(beforeQuestion, "test-2") || (err == nil) != (c.answer == "y") {
			t.Errorf("the answer %q: found %v after\n%s", c.answer, err, shown)
		}
		expectTopics(t, "topic list", c.left)
	}
}

func TestDeletingByPatternTakesOnlyWhatWasShown(t *testing.T) {
	s := startSchemaStack(t)
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", s.kafka)
	mustCLI(t, "", "topic", "create", "test-1", "test-2")

	for _, c := range []struct{ meanwhile, refusal, left string }{
		{"topic delete test-1; topic create test-1", "created again", "test-1 test-2"},
		{"topic alter test-2 -c thermocline.table=text -c thermocline.table.retention.ms=-1", "--with-table", "test-1 test-2"},
	} {
		_, err := onTerminalAfter(t, func() { runEach(t, c.meanwhile) }, "y", "topic delete test-*")
		if err == nil || !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("after %s: expected an error with %q, found %v", c.meanwhile, c.refusal, err)
		}
		expectTopics(t, "topic list test-*", c.left)
	}

	expectError(t, "topic delete test-* --yes", "--with-table")
	if _, err := onTerminalAfter(t, func() { runEach(t, "topic create test-3") }, "y", "topic delete test-* --with-table"); err != nil {
		t.Error(err)
	}
	expectTopics(t, "topic list test-*", "test-3")
}

// runEach runs commands that have semicolons between them. It may be called from any goroutine.
func runEach(t *testing.T, lines string) {
	for line := range strings.SplitSeq(lines, ";") {
		if _, err := execute(t, "", strings.Fields(line)...); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}
