package cyrusadmin

import (
	"errors"
	"testing"
)

var (
	limitedQuota  = Quota{Root: "user.al", Limits: " STORAGE 9 X-NUM-FOLDERS 2"}
	limitedFolder = Folder{Name: "user.al.a", Partition: "default"}
)

func TestLimitIsRestoredWithoutAResponse(t *testing.T) {
	c := client(t, "TAG SYNCAPPLY QUOTA %(ROOT \"user.al\" STORAGE 9)\r\n", "",
		"TAG "+renameCommand(limitedFolder, "user.al.b")+"\r\n", "",
		"TAG SYNCAPPLY QUOTA %(ROOT \"user.al\" STORAGE 9 X-NUM-FOLDERS 2)\r\n", "t1 OK done\r\nt2 NO refused\r\nt3 OK done\r\n")
	c.conn.TagPrefix, c.conn.TagSeq = "t", 0
	if err := c.RenameBeyondLimit(t.Context(), limitedQuota, limitedFolder, "user.al.b"); err == nil {
		t.Error("a refused rename has succeeded")
	}
}

func TestGuardPreventsChanges(t *testing.T) {
	c, expired := client(t), errors.New("expired")
	c.Guard = func() error { return expired }
	for i, err := range []error{
		c.RenameBeyondLimit(t.Context(), limitedQuota, limitedFolder, "user.al.b"),
		c.LocalRename(t.Context(), limitedFolder, "user.al.b"),
		c.RotateNames(t.Context(), []Folder{limitedFolder, {Name: "user.al.b"}}),
	} {
		if !errors.Is(err, expired) {
			t.Errorf("change %d: got %v", i, err)
		}
	}
}
