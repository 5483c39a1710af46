//go:build stores

package stores

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// aboutOneSite tells the sections of the page that need no second cluster.
func aboutOneSite(section string) bool {
	return section == "Move" || section == "Get less than everything back"
}

// TestMoveAndGetBack moves a cluster from init to another store, and gets a topic and the bucket back from copies.
func TestMoveAndGetBack(t *testing.T) {
	o := newOperator(t, aboutOneSite)
	s := o.stores

	c := o.initFirstSite()
	c.start()
	c.awaitReady()
	c.admin("topic", "create", topic, "--partitions", "3")
	must(t, c.publish("before the move"))
	o.copyAll(s.readFirst, c)

	bucket := "next"
	s.second.mc(t, "mb", "store/"+bucket)
	next := s.second.url(bucket, "prod", "credentials="+s.second.keys(t, bucket, "broker.json"))
	o.move(c, next)
	must(t, c.publish("after the move"))
	written := c.records()
	o.copyAll(next, c)

	listedBefore := c.admin("topic", "list")
	c.admin("topic", "delete", topic)
	must(t, contains(o.do("replay flights", next, o.dir), "before the move", "after the move"))
	o.do("restore --from", next, o.dir)
	if found := c.records(); sortedLines(found) != sortedLines(written) {
		t.Errorf("the topic that has returned: expected\n%s\nfound\n%s", written, found)
	}

	// The bucket is lost, and a directory is all that is left.
	run(t, "store", "copy", "--from", s.readSecond, "--to", "file://"+filepath.Join(o.dir, "events"))
	s.second.mc(t, "rm", "--recursive", "--force", "store/"+bucket)
	must(t, c.publish("beyond the copy"))
	if saved := o.saveBeyondCopy(); !strings.Contains(saved, "beyond the copy") || strings.Contains(saved, "the move") {
		t.Errorf("expected only the records beyond the copy, found\n%s", saved)
	}

	// The copy has the deleted topic, whose offsets the restored one shares. Only the id tells them apart.
	id := topicID.FindStringSubmatch(run(t, "promote", "--store", "file://"+filepath.Join(o.dir, "events"), "--dry-run", "-o", "json"))
	must(t, contains(listedBefore, id[1]))
	if listed := c.admin("topic", "list"); strings.Contains(listed, id[1]) {
		t.Errorf("expected the restored topic to have another id than %s, found\n%s", id[1], listed)
	}

	c.stop()
	c.emptyDataDirectories()
	s.first.mc(t, "rm", "--recursive", "--force", "store/"+s.firstBucket)

	o.do("store copy --from file:///backup/events", s.writeFirst, o.dir)
	c.set("store.url", s.writeFirst)
	run(t, "promote", "--config", filepath.Join(c.dir(0), "broker.yaml"))
	c.start()
	c.awaitReady()
	if found := c.records(); sortedLines(found) != sortedLines(written) {
		t.Errorf("the topic from the directory: expected\n%s\nfound\n%s", written, found)
	}
}

// endOfCopy finds a partition and its end in the table of a promotion.
var endOfCopy = regexp.MustCompile(`(?m)^` + topic + ` +(\d+) .*skipping from (\d+)`)

var topicID = regexp.MustCompile(`"topic_id": *"([^"]+)"`)

// saveBeyondCopy takes the page's first two steps for a lost bucket, and returns what they print of the records.
func (o *operator) saveBeyondCopy() (saved string) {
	ends := endOfCopy.FindAllStringSubmatch(o.do("--dry-run", "", o.dir), -1)
	page := o.command("consume flights", "", o.dir)

	for _, end := range ends {
		cmd := exec.CommandContext(within(o.T), page.Path, page.Args[1:]...)
		cmd.Dir = page.Dir
		cmd.Env = slices.Concat(page.Env, []string{"PARTITION=" + end[1], "END=" + end[2]})
		saved += o.execute(cmd)
	}
	return saved
}

// move takes the page's steps 1 to 5.
func (o *operator) move(c *cluster, next string) {
	run(o.T, "store", "check", next, "--each", "100ms")

	c.set("store.next.url", next)
	for i := range c.brokers {
		c.restart(i)
	}

	must(o.T, os.Link(o.login(), filepath.Join(c.dir(0), filepath.Base(o.login()))))
	must(o.T, contains(o.do("store move", "", c.dir(0)), "may be retired"))
	o.stores.first.mc(o.T, "rm", "--recursive", "--force", "store/"+o.stores.firstBucket)

	c.set("store.url", next)
	c.set("store.next.url", "")
	c.set("store.credentials.file", "")
	c.restart(0) // None is needed, but the file must be right for the next one.
}

func (c *cluster) restart(i int) {
	must(c.o.T, c.brokers[i].Stop())
	c.startBroker(i)
	c.awaitReady()
}

// copyAll copies until the copy has all records of a cluster.
func (o *operator) copyAll(from string, c *cluster) {
	ctx, written := within(o.T), c.records()
	must(o.T, faults.Until(ctx, "the copy has all records", func() error {
		// A new cluster takes records some seconds before it has its first checkpoint.
		_, err := processes.Command(ctx, binary, "store", "copy", "--from", from, "--to", o.stores.writeSecond)
		if err != nil && strings.Contains(err.Error(), "has no checkpoint") {
			return err
		}
		must(o.T, err)

		copied, err := processes.Command(ctx, binary, "replay", topic, "--store", o.stores.readSecond, "--quiet", "--format", placeFormat)
		if err != nil {
			return err
		}
		return contains(sortedLines(copied), sortedLines(written))
	}))
}

func sortedLines(text string) string { return strings.Join(slices.Sorted(strings.Lines(text)), "") }
