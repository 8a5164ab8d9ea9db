package site

import (
	"strings"

	"murder/cluster/backup/mailbackup"
)

// backUpMail checks that the site has a first backup, that another has jane's new mail, and that only c1 can read them.
func (s *site) backUpMail() {
	s.must("ctl", "c2", "backup", "mail", "run")
	s.must("ctl", "backup", "mail", "verify", "--all")
	listing, err := ctlJSON[mailbackup.Listing](s, "backup", "mail", "list", "jane")
	if err != nil || len(listing.Backups) < 2 || listing.Backups[0].Messages == 0 {
		s.t.Errorf("want the run of site up, and one with mail: %+v, %v", listing, err)
	}

	for _, volume := range []string{"backup-key", "mail-backups"} {
		users := s.docker("ps", "-a", "-f", "volume="+s.project+"_"+volume, "--format", `{{.Label "com.docker.compose.service"}}`)
		for service := range strings.FieldsSeq(users) {
			if service != "c1" && service != "secrets" {
				s.t.Errorf("%s has the volume %s", service, volume)
			}
		}
		if !strings.Contains(users, "c1") {
			s.t.Errorf("c1 lacks the volume %s", volume)
		}
	}
}
