package operations

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestSeedsCoverAllStepsAndOptions(t *testing.T) {
	unused := maps.Clone(verbs)
	delete(unused, "await-one-problem") // this check holds only if nothing else is wrong, which no random script can promise
	settings := map[string]bool{}
	for from := range uint64(300) {
		generator := []func(uint64) script{generate, generateForSimulation}[from%2]
		s := generator(from / 2)
		if again, err := parseScript(generator(from / 2).String()); err != nil || !reflect.DeepEqual(again, s) {
			t.Fatalf("seed %d gives\n%s\nand then\n%s\n%v", from, s, again, err)
		}
		s = withBackups(s, from/2)
		for _, st := range withChanges(s, from).steps {
			delete(unused, st[0])
		}
		for option := range options {
			settings[option+"="+s.config.get(option)] = true
		}
	}
	if len(unused) > 0 {
		t.Errorf("steps that are never drawn: %v", unused)
	}
	for option, values := range options {
		for _, value := range values {
			if !settings[option+"="+value] {
				t.Errorf("%s=%s is never drawn", option, value)
			}
		}
	}
}

func TestSeedsBreakSpoolsOfBackendsAndReplicas(t *testing.T) {
	drawn := map[string]bool{}
	for from := range uint64(300) {
		for _, st := range generate(from).steps {
			drawn[st.String()] = true
		}
	}
	for _, host := range []string{"be1", "be3"} {
		for _, state := range spoolStates {
			if st := (step{"spool", host, state}); !drawn[st.String()] {
				t.Errorf("%s is never drawn", st)
			}
		}
	}
}

func TestAThirdOfTheSeedsIsSynchronous(t *testing.T) {
	modes := map[string]int{}
	for from := range uint64(300) {
		modes[generate(from).config.get("sync")]++
	}
	if modes["prefer"] < 50 || modes["require"] < 50 {
		t.Errorf("the modes of 300 seeds: %v", modes)
	}
}

func TestShrinkKeepsOnlyWhatTheFailureNeeds(t *testing.T) {
	for from := range uint64(50) {
		s := generate(from)
		s.config["archive"] = "yes"
		needed := []step{{"kill", "x"}, {"boot", "x"}, {"deliver", "x"}}
		for i, st := range needed {
			s.steps = slices.Insert(s.steps, int(from)%5+i*7, st)
		}
		got := shrink(s, func(s script) (int, bool) {
			found := 0
			for i, st := range s.steps {
				if slices.Equal(st, needed[found]) {
					if found++; found == len(needed) {
						return i + 1, s.config.is("archive", "yes")
					}
				}
			}
			return 0, false
		})
		if want := (script{config{"archive": "yes"}, needed}); !reflect.DeepEqual(got, want) {
			t.Fatalf("seed %d shrinks to\n%s", from, got)
		}
	}
}

func TestRecommendedCommands(t *testing.T) {
	for message, want := range map[string]string{
		"murderctl backend return be1.rig.test; if its disks are lost: murderctl backend remove be1.rig.test":       "backend return be1.rig.test|if backend remove be1.rig.test",
		"murderctl mailbox restore-record user.ann.Work, or murderctl mailbox resolve user.ann.Work --deleted":      "mailbox restore-record user.ann.Work|mailbox resolve user.ann.Work --deleted",
		"to free the disk space: murderctl mailbox delete-copy 'example.org!user.ann' --at be2.rig.test":            "mailbox delete-copy example.org!user.ann --at be2.rig.test",
		"run murderctl move retry 3.1 --discard-copy. be1.rig.test keeps the user":                                  "move retry 3.1 --discard-copy",
		"murderctl mailbox resolve user.ann --holder SERVER completes it":                                           "mailbox resolve user.ann --holder SERVER",
		"murderctl mailbox resolve user.ann --holder BACKEND":                                                       "mailbox resolve user.ann --holder SERVER",
		"murderctl mailbox resolve 'user.ann.#sieve' --holder BACKEND # a comment":                                  "mailbox resolve user.ann.#sieve --holder SERVER",
		"murderctl mailbox resolve the inbox if it is contested; else murderctl backend resync be1.rig.test":        "backend resync be1.rig.test",
		"to accept mail: murderctl backend replica sync be3.rig.test prefer":                                        "backend replica sync be3.rig.test prefer",
		"ask the senders, then run murderctl backend replica dismiss be1.rig.test --yes":                            "backend replica dismiss be1.rig.test --yes",
		"see murderctl backend replica list, or use murderctl mailbox delete-copy --force; murderctl move show 3.1": "",
	} {
		var got []string
		for _, a := range recommended(message) {
			got = append(got, map[bool]string{true: "if "}[a.conditional]+strings.Join(a.args, " "))
		}
		if strings.Join(got, "|") != want {
			t.Errorf("%q recommends %q, want %q", message, got, want)
		}
	}
}
