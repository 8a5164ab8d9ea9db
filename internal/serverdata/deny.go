package serverdata

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"regexp"

	"murder/internal/cyrushost"
)

// denyRecord matches the start of a line of cyr_dbtool: the user, the version and the services (userdeny_db.c, parse_record).
// The message follows, and can have several lines. cyr_deny -l has spaces between the fields, which can contain spaces too.
var denyRecord = regexp.MustCompile(`(?m)^([^\t\n]+)\t[12]\t([^\t\n]*)\t?`)

func (s Store) denyPath() string {
	return cmp.Or(s.Option("userdeny_db_path"), filepath.Join(s.Option("configdirectory"), "user_deny.db"))
}

func (s Store) readDenied(ctx context.Context, items Items) error {
	if info, err := os.Stat(s.denyPath()); err != nil || info.Size() == 0 {
		return unlessMissing(err)
	}
	out, err := cyrushost.Run(ctx, "", s.Tools.Args("cyr_dbtool", s.denyPath(), cmp.Or(s.Option("userdeny_db"), "flat"), "show")...)
	if err == nil {
		parseDenied(out, items)
	}
	return err
}

func parseDenied(out string, items Items) {
	records, messages := denyRecord.FindAllStringSubmatch(out, -1), denyRecord.Split(out, -1)
	for i, r := range records {
		message := messages[i+1]
		items[key("deny", "", r[1])] = Item{Services: []byte(r[2]), Message: []byte(message[:max(len(message)-1, 0)])}
	}
}

func (s Store) writeDenied(ctx context.Context, user string, item Item, remove bool) error {
	args := []string{"-s", string(item.Services), "-m", string(item.Message), "--", user}
	if remove {
		args = []string{"-a", "--", user}
	}
	_, err := cyrushost.Run(ctx, "", s.Tools.Args("cyr_deny", args...)...)
	return err
}
