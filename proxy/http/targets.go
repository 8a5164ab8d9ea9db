package http

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file decides in which mail folders a JMAP request can store messages. In doubt it assumes all.

const (
	anyFolder  = "" // in place of an ID
	maxTargets = 20
)

var (
	// jmapFilers store mail only where a "mailboxIds" says (RFC 8621 sections 4.6 to 4.8 and 7.5).
	jmapFilers = []string{"Email/set", "Email/import", "Email/copy", "EmailSubmission/set"}
	// jmapNonMail are the data types that Cyrus keeps outside the mail folders.
	jmapNonMail = []string{"AddressBook", "Blob", "Calendar", "CalendarEvent", "Contact", "ContactCard", "ContactGroup",
		"SieveScript", "VacationResponse"}
	// uniqueID excludes a creation ID, which begins with "#", and Cyrus's names for roles, which begin with "$".
	uniqueID = regexp.MustCompile(`^[A-Za-z0-9-]{1,64}$`)
)

// callTargets returns the IDs that a method call names, if it is no read.
func callTargets(name string, args jmapObject) (ids []string) {
	if kind, _, _ := strings.Cut(name, "/"); !slices.Contains(jmapFilers, name) && !slices.Contains(jmapNonMail, kind) {
		return []string{anyFolder}
	}

	for _, arg := range []string{"create", "update", "emails", "onSuccessUpdateEmail"} {
		var patches map[string]jmapObject
		if args["#"+arg] != nil || args[arg] != nil && json.Unmarshal(args[arg], &patches) != nil { // "#" refers to a result
			return []string{anyFolder}
		}

		for _, patch := range patches {
			for pointer, value := range patch {
				var set jmapObject
				switch id, single := strings.CutPrefix(pointer, "mailboxIds/"); {
				case single:
					ids = append(ids, id)
				case pointer == "mailboxIds" && json.Unmarshal(value, &set) == nil:
					ids = slices.AppendSeq(ids, maps.Keys(set))
				case pointer == "mailboxIds", below(pointer, "snoozed"), pointer == "onSend": // Cyrus's extensions move mail too
					return []string{anyFolder}
				}
			}
		}
	}
	return ids
}

// usableTargets returns a few distinct unique IDs, or else only anyFolder.
func usableTargets(ids []string) []string {
	ids = slices.Compact(slices.Sorted(slices.Values(ids)))
	if len(ids) > maxTargets || slices.ContainsFunc(ids, func(id string) bool { return !uniqueID.MatchString(id) }) {
		return []string{anyFolder}
	}
	return ids
}
