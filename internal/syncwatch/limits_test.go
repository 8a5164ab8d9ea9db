package syncwatch

import (
	"strings"
	"testing"

	"murder/internal/hostcall"
)

func TestWhereNewUsersGo(t *testing.T) {
	for partition, want := range map[string]string{
		"a": "configdirectory partition-a metapartition-a",
		"":  "configdirectory partition-b partition-b/user t1searchpartition-b",
	} {
		dirs := []hostcall.Directory{{Option: "configdirectory"}, {Option: "partition-a", Bytes: hostcall.Usage{Free: 1}}, {Option: "metapartition-a"},
			{Option: "partition-b", Bytes: hostcall.Usage{Free: 2}}, {Option: "partition-b/user"}, {Option: "t1searchpartition-b"}}
		markForNewUsers(dirs, partition)

		var got []string
		for _, d := range dirs {
			if d.NewUsers {
				got = append(got, d.Option)
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("defaultpartition %q: got %q", partition, got)
		}
	}
}
