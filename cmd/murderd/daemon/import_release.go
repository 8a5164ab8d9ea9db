package daemon

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"murder/internal/config"
	"murder/internal/config/cyrusimport"
	"murder/internal/cyrusadmin"
	"murder/internal/cyrushost"
)

const hostImapdConf = "/etc/imapd.conf"

// importSource is what config import knows about the Cyrus whose file it reads.
type importSource struct {
	file     string
	options  []cyrusimport.Option
	version  string // from --cyrus-version
	backends []cyrusimport.Backend
}

// checkRelease notes a release before 3.2, and refuses to guess its folder names.
func (s importSource) checkRelease(ctx context.Context, in *cyrusimport.Imported) error {
	var own error
	if s.version != "" {
		own = cyrusadmin.ParseVersion(s.version).Check()
	} else if dir := cyrushost.Find("ctl_mboxlist"); dir != "" && s.file == hostImapdConf {
		own = cyrushost.Tools{Dir: dir, ImapdConf: s.file}.CheckRelease(ctx)
	}

	old := errors.Is(own, cyrusadmin.ErrTooOld)
	if old && in.Config.Node.Role == config.Agent { // murderd replaces a frontend or master
		in.Notes = append(in.Notes, fmt.Sprintf("%s: %v", s.file, own))
	}

	for _, b := range s.backends {
		old = old || b.Version != "" && cyrusadmin.ParseVersion(b.Version).Check() != nil
	}
	unset := cyrusimport.UnsetNaming(s.options)
	guessed := s.version == "" && len(unset) > 0 && in.Config.Serves()
	if old && guessed {
		return usageError{fmt.Errorf("%s does not set %s, and Cyrus 3.0 changed the default, so folders could get other names: "+
			"give the version that uses this file, such as --cyrus-version 2.4", s.file, strings.Join(unset, " and "))}
	}
	return nil
}
