package cyrushost

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"murder/internal/cyrusadmin"
)

func TestOldPrograms(t *testing.T) {
	for name, tc := range map[string]struct {
		cyrInfo    string
		fails, old bool
	}{
		"2.4":         {"", true, true},
		"2.5 and 3.0": {"echo 'Where command is one of:' >&2; exit 255", true, true},
		"3.2":         {"echo cyrus-imapd 3.2.6-Debian-3.2.6-2+deb11u2", false, false},
		"3.10":        {"echo cyrus-imapd 3.10.2", false, false},
		"broken":      {"echo 'cannot load libsasl2.so.2.0.25' >&2; exit 127", true, false},
	} {
		tools := Tools{Dir: t.TempDir()}
		if tc.cyrInfo != "" {
			if err := os.WriteFile(filepath.Join(tools.Dir, "cyr_info"), []byte("#!/bin/sh\n"+tc.cyrInfo), 0o700); err != nil {
				t.Fatal(err)
			}
		}

		err := tools.CheckRelease(t.Context())
		if (err != nil) != tc.fails || errors.Is(err, cyrusadmin.ErrTooOld) != tc.old {
			t.Errorf("%s: %v", name, err)
		}
	}
}
