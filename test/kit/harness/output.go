package harness

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// AwaitOutput repeats a murderctl command at a node until its output and error contain all parts, and returns that text.
func (c *Cluster) AwaitOutput(t testing.TB, id, command string, parts ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), toolTimeout)
	defer cancel()

	text, err := poll(ctx, func() (string, error) {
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
