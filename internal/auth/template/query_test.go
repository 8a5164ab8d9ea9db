package template

import (
	"reflect"
	"strings"
	"testing"
)

func TestParseQuery(t *testing.T) {
	for _, c := range []struct {
		text, want string
		values     []string
	}{
		{`SELECT a FROM b WHERE c = '%u' AND d='x''y'`, `SELECT a FROM b WHERE c = ? AND d='x''y'`, []string{"al@ex"}},
		{`SELECT a FROM b WHERE c = '%n@%d' OR c LIKE 'it''s %%%n';`, `SELECT a FROM b WHERE c = ? OR c LIKE ?`, []string{"al@ex", "it's %al"}},
		{`SELECT 7 % 2 WHERE c = %{user | username}`, `SELECT 7 % 2 WHERE c = ?`, []string{"al"}},
	} {
		q, err := ParseQuery(c.text, func(int) string { return "?" })
		if err != nil || q.Text != c.want || !reflect.DeepEqual(q.Values(For("al@ex", "imap")), c.values) {
			t.Errorf("%s: %s %q %v", c.text, q.Text, q.Values(For("al@ex", "imap")), err)
		}
	}
	for text, want := range map[string]string{`SELECT a WHERE b = '%w'`: "%w is unknown", `SELECT a WHERE b = '%u`: "is not closed", `SELECT 1`: "does not refer to the user"} {
		if _, err := ParseQuery(text, func(int) string { return "?" }); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}
