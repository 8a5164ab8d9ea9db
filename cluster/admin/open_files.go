package admin

import "strings"

// RaiseOpenFiles is the advice for a node that is short of file descriptors.
const RaiseOpenFiles = "raise murderd's hard limit on open files (systemd: LimitNOFILE; Docker: --ulimit nofile) and restart it"

// FilesAdvice returns what to do if text quotes a node's own EMFILE or ENFILE, otherwise "". Errors come from other nodes
// as text. Go writes these two in lower case, whereas a response from Cyrus has strerror(3)'s "Too many".
func FilesAdvice(text string) string {
	switch {
	case strings.Contains(text, "too many open files in system"):
		return "raise the sysctl fs.file-max on the host of that murderd"
	case strings.Contains(text, "too many open files"):
		return RaiseOpenFiles
	}
	return ""
}
