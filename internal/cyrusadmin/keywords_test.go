package cyrusadmin

import (
	"strings"
	"testing"
)

func TestCopiesQuoteTheKeywordNIL(t *testing.T) {
	dump := `* MAILBOX %(RECORD (%(UID 1 GUID ` + strings.Repeat("a", guidLength) + ` FLAGS (\Seen NIL))))`
	records, err := NewFolderReader(strings.NewReader(dump))
	if err != nil {
		t.Fatal(err)
	}
	r, err := records.Next()
	if got := string(appendRecords(nil, []Record{r})); err != nil || !strings.Contains(got, `FLAGS (\Seen "NIL")`) {
		t.Errorf("got %s, %v", got, err)
	}
}
