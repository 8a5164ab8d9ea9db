package operator

import (
	"strings"
	"syscall"
	"testing"

	"murder/cluster/admin"
)

func TestAdviceWhenOutOfFiles(t *testing.T) {
	for text, want := range map[string]string{
		syscall.EMFILE.Error(): "LimitNOFILE",
		"dial tcp 192.0.2.1:143: socket: " + syscall.ENFILE.Error(): "fs.file-max",
		"Too many open files": "Cyrus", // its own shortage
	} {
		outage, _ := admin.Backend{Server: "be1", Services: []admin.BackendStatus{{Node: "f1", Service: "imap", State: admin.BackendDown,
			Verdict: admin.VerdictDown, LastError: text}}}.Finding()
		own := ofNodes([]admin.NodeStatus{{Findings: []admin.Finding{{Detail: text, Diagnosis: admin.Diagnosis{Next: "check Cyrus"}}}}}, nil)
		for _, f := range append(own, outage) {
			if !strings.Contains(f.Next, want) || want != "Cyrus" && strings.Contains(f.Next, "Cyrus") {
				t.Errorf("%s: %s", f.Detail, f.Next)
			}
		}
	}
}
