package imapclient_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"murder/internal/imapclient"
	"murder/internal/imapclient/imaptest"
)

func TestStreamSendsLiterals(t *testing.T) {
	body := strings.Repeat("0123456789\r\n", 500_000)
	c := imaptest.Connect(t,
		"TAG APPEND {4}\r\n", "* OK hello\r\n+ go\r\n", "a\"\r\n {6000000}\r\n", "+\r\n", body+"\r\n", "TAG OK done\r\n",
		"TAG SYNCAPPLY \"a b\" {2+}\r\nxy %{p 0a 1}\r\nz\r\n", "TAG OK done\r\n",
		"TAG APPEND x {3}\r\n", "TAG NO [TRYCREATE] no such mailbox\r\n",
		"TAG NOOP\r\n", "TAG OK done\r\n")
	cmd := imapclient.NewCommand("APPEND ").Quoted("a\"\r\n").Text(" ").Literal(int64(len(body)), strings.NewReader(body))
	if err := c.Stream(t.Context(), cmd, nil); err != nil {
		t.Fatal(err)
	}
	file := "%{p 0a 1}\r\nz"
	cmd = imapclient.NewCommand("SYNCAPPLY ").Quoted("a b").Text(" ").Literal(2, strings.NewReader("xy")).Text(" ").Raw(int64(len(file)), strings.NewReader(file))
	cmd.NonSync = true
	if err := c.Stream(t.Context(), cmd, nil); err != nil {
		t.Fatal(err)
	}
	var refused *imapclient.StatusError
	err := c.Stream(t.Context(), imapclient.NewCommand("APPEND x ").Literal(3, strings.NewReader("abc")), nil)
	if !errors.As(err, &refused) || refused.Code != "TRYCREATE" {
		t.Fatalf("got %v", err)
	}
	if err := c.Stream(t.Context(), imapclient.NewCommand("NOOP\r\nx LOGOUT"), nil); !errors.Is(err, imapclient.ErrMultipleCommands) {
		t.Fatalf("got %v", err)
	}
	if _, err := c.RunContext(t.Context(), "NOOP"); err != nil {
		t.Errorf("the connection is unusable after a refusal: %v", err)
	}
}

// A literal whose source ends early must not be completed by the next command.
func TestShortLiteralClosesConnection(t *testing.T) {
	c := imaptest.Connect(t, "TAG APPEND x {9}\r\n", "+ go\r\n")
	if err := c.Stream(t.Context(), imapclient.NewCommand("APPEND x ").Literal(9, strings.NewReader("abc")), nil); err == nil {
		t.Error("no error")
	}
	if _, err := c.Run("NOOP"); !errors.Is(err, imapclient.ErrProtocol) {
		t.Errorf("the next command: %v", err)
	}
}

// Responses are framed correctly whatever their size and however much of them the handler reads, in whatever pieces.
func TestStreamFramesResponses(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	responses := []string{"* MAILBOX " + strings.Repeat("x", 5<<20) + "\r\n", "* NO not a literal {5}\r\n", "* LIST () / {x}\n"}
	for range 2000 {
		r := "* 1 X"
		for range random.IntN(3) {
			data := strings.Repeat("{1}\r\n* ", 30)[:random.IntN(200)]
			form := []string{" {%d}\r\n", " ~{%d}\n", " %%{default 0123456789abcdef0123456789abcdef01234567 %d}\r\n"}[random.IntN(3)]
			r += strings.Repeat("y", random.IntN(700)) + fmt.Sprintf(form, len(data)) + data
		}
		responses = append(responses, r+"\r\n")
	}
	c := imaptest.Connect(t, "TAG X\r\n", strings.Join(responses, "")+"TAG OK done\r\n")
	n := 0
	err := c.Stream(t.Context(), imapclient.NewCommand("X"), func(r *imapclient.Response) error {
		want := responses[n]
		var src io.Reader = r
		switch n++; n % 3 {
		case 0:
			want = want[:random.IntN(len(want))]
			src = io.LimitReader(r, int64(len(want)))
		case 2:
			src = iotest.OneByteReader(r)
		}
		got, err := io.ReadAll(src)
		if string(got) != want || !strings.HasPrefix(responses[n-1], r.Head()) {
			t.Errorf("response %d: got %.80q, want %.80q", n, got, want)
		}
		return err
	})
	if err != nil || n != len(responses) {
		t.Errorf("%d of %d responses: %v", n, len(responses), err)
	}
}

func TestResponseNext(t *testing.T) {
	c := imaptest.Connect(t, "TAG X\r\n", "* 1 FETCH (A {5}\r\nhello B {0}\r\n C {3}\r\nabc)\r\nTAG OK done\r\n")
	var got []string
	err := c.Stream(t.Context(), imapclient.NewCommand("X"), func(r *imapclient.Response) error {
		for {
			text, body, err := r.Next(100)
			if got = append(got, string(text)); err != nil || body == nil {
				return err
			}
			data, err := io.ReadAll(io.LimitReader(body, 3))
			if got = append(got, string(data)); err != nil {
				return err
			}
		}
	})
	if want := []string{"* 1 FETCH (A {5}", "hel", " B {0}", "", " C {3}", "abc", ")"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestStreamEndsWithContextOrTimeout(t *testing.T) {
	script := []string{"TAG X\r\n", "* 1 FETCH (BODY[] {9}\r\nabc"}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := imaptest.Connect(t, script...).Stream(ctx, imapclient.NewCommand("X"), func(*imapclient.Response) error { cancel(); return nil })
	if !errors.Is(err, context.Canceled) {
		t.Errorf("canceled: got %v", err)
	}
	cmd := imapclient.NewCommand("X")
	cmd.IdleTimeout = 500 * time.Millisecond
	if err := imaptest.Connect(t, "TAG X\r\n").Stream(t.Context(), cmd, nil); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("idle: got %v", err)
	}
}
