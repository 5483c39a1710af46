package firstrun

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"

	"thermocline/tiering/object/storeurl"
)

const storeForms = "minio://host:port/bucket or s3://bucket/prefix?region=…"

// ask completes a plan. Who has named hosts and store by flags is asked nothing.
func (p *plan) ask(d *dialogue) error {
	if len(p.hosts) > 0 && p.store != "" {
		return nil
	}
	if len(p.hosts) == 0 {
		d.until("The brokers' machines (as in b1.example,b2.example,b3.example)", func(answer string) error {
			p.hosts = strings.Fields(strings.ReplaceAll(answer, ",", " "))
			return checkHosts(p.hosts)
		})
	}
	if p.store == "" {
		d.until("The object store ("+storeForms+")", func(answer string) error {
			p.store = answer
			_, err := storeurl.Parse(answer)
			return err
		})
	}
	if p.needsKeys() && p.keys.Access == "" {
		if p.keys.Access = d.line("Its access key (none: the machines' own role)"); p.keys.Access != "" {
			p.keys.Secret = d.secret("Its secret key")
		}
	}
	return d.err
}

// dialogue asks questions. After an error it asks no more.
type dialogue struct {
	ctx   context.Context
	in    io.Reader
	lines *bufio.Scanner
	out   io.Writer
	err   error
}

func newDialogue(ctx context.Context, in io.Reader, out io.Writer) *dialogue {
	return &dialogue{ctx: ctx, in: in, lines: bufio.NewScanner(in), out: out}
}

// until asks until take accepts the answer.
func (d *dialogue) until(question string, take func(string) error) {
	for {
		wrong := take(d.line(question))
		if wrong == nil || d.err != nil {
			return
		}
		fmt.Fprintln(d.out, " ", wrong)
	}
}

func (d *dialogue) line(question string) string {
	return d.await(question, func() (string, bool) {
		ok := d.lines.Scan()
		return d.lines.Text(), ok
	})
}

// secret is line, but a terminal does not show the answer.
func (d *dialogue) secret(question string) string {
	f, ok := d.in.(*os.File)
	if !ok {
		return d.line(question)
	}
	fd := int(f.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return d.line(question)
	}
	defer fmt.Fprintln(d.out)
	defer term.Restore(fd, before) // also after Ctrl-C
	return d.await(question, func() (string, bool) {
		text, err := term.ReadPassword(fd)
		return string(text), err == nil
	})
}

// await ends with Ctrl-C, which a read of the terminal does not: that ends with the process.
func (d *dialogue) await(question string, read func() (string, bool)) string {
	if d.err != nil {
		return ""
	}
	fmt.Fprint(d.out, question, ": ")
	answer := make(chan string, 1)
	go func() {
		defer close(answer)
		if text, ok := read(); ok {
			answer <- strings.TrimSpace(text)
		}
	}()
	select {
	case text, ok := <-answer:
		if ok {
			return text
		}
		d.err = errors.New("there is no input: give --hosts and --store")
	case <-d.ctx.Done():
		d.err = errStopped
	}
	fmt.Fprintln(d.out)
	return ""
}
