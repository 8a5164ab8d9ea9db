package userlist

import (
	"strings"
	"testing"
)

func TestLongRowsAreRefused(t *testing.T) {
	half := strings.Repeat(",", maxRowSize/2)
	for name, row := range map[string]string{"one line": half + half, "continued": half + "\"\n#\"" + half} {
		_, err := Read(strings.NewReader("ann\nbob" + row))
		if err == nil || !strings.Contains(err.Error(), "line 2: the row is longer") {
			t.Errorf("%s: got %v", name, err)
		}
	}

	list, err := Read(strings.NewReader("# 5\" disks\nann" + half + "\nbob" + half))
	if err != nil || len(list.Rows) != 2 {
		t.Errorf("two rows within the limit: got %v, %v", list, err)
	}
}
