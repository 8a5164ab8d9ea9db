package harness

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"
)

// AwaitOutput repeats a murderctl command at a node until its output and error contain all parts, and returns that text.
func (c *Cluster) AwaitOutput(t testing.TB, id, command string, parts ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), toolTimeout)
	defer cancel()

	began := time.Now()
	text, err := poll(ctx, func() (string, error) {
		time.Sleep(min(time.Since(began)/5, time.Second)) // or a long wait keeps a CPU busy starting murderctl
		out, err := c.Murderctl(ctx, id, strings.Fields(command)...)
		text := string(out)
		if err != nil {
			text += err.Error()
		}
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return "", fmt.Errorf("murderctl %s does not print %q:\n%s", command, part, text)
			}
		}
		return text, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return text
}
