// Package surface holds the promise that what was offered once stays: commands, flags, configuration keys with their
// defaults, metrics, routes, the fields of JSON answers, and what each protocol announces.
//
// offered.txt has a line for each. `make surface` adds those that are new, before a release.
package surface

import (
	"flag"
	"os"
	"slices"
	"strings"
	"testing"

	"murder/test/kit/harness"
)

var (
	write   = flag.Bool("write", false, "add to offered.txt what is new")
	release = flag.String("release", "", "with -write: `version` that is released, and brings the configuration keys that are new")
)

// versions says which version brought which key of the configuration (murderd config check --for).
const versions = "../../internal/config/versions.txt"

func TestMain(m *testing.M) { harness.Main(m) }

func TestNothingIsGone(t *testing.T) {
	bin, err := harness.Binaries()
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile("offered.txt")
	if err != nil && !*write {
		t.Fatal(err)
	}
	promised := strings.FieldsFunc(string(data), func(r rune) bool { return r == '\n' })

	for i, line := range promised {
		promised[i] = withoutPlaceholders(line)
	}

	offered := append(commands(t, bin, promised), references(t, bin)...)
	c := harness.Start(t, harness.Options{Bin: bin})
	fill(t, c)
	offered = append(offered, answers(t, c)...)
	offered = append(offered, outputs(t, c)...)
	offered = append(offered, routes(t, c, requests(t, bin, promised))...)
	offered = append(offered, capabilities(t, c)...)
	askCoordinator(t, clientOf("unix", c.Env("C1_ADMIN")))

	if *write {
		all := append(promised, offered...)
		slices.Sort(all)
		all = slices.DeleteFunc(slices.Compact(all), func(line string) bool { return line == "" })
		if err := os.WriteFile("offered.txt", []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, line := range promised {
		if !slices.Contains(offered, line) {
			t.Errorf("gone, and somebody relies on it: %s", line)
		}
	}
}

// What a version is said to know of the configuration is promised, and every key that it has not is of a later one.
func TestKeysOfVersions(t *testing.T) {
	known, err := os.ReadFile(versions)
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile("offered.txt")
	if err != nil {
		t.Fatal(err)
	}
	var newer []string
	for line := range strings.Lines(string(data)) {
		if word := strings.Fields(line); len(word) > 1 && word[0] == "config" {
			newer = append(newer, word[1])
		}
	}
	count := 0
	for part := range strings.SplitSeq(strings.TrimSpace(string(known)), "\n\n") {
		for _, key := range strings.Split(part, "\n")[1:] {
			i := slices.Index(newer, key)
			if i < 0 {
				t.Errorf("%s is no key that was offered, or stands there twice", key)
				continue
			}
			newer, count = slices.Delete(newer, i, i+1), count+1
		}
	}
	if count < 200 {
		t.Errorf("only %d keys were released", count)
	}
	if *write && *release != "" && len(newer) > 0 {
		slices.Sort(newer)
		text := strings.TrimSpace(string(known)) + "\n\n" + *release + "\n" + strings.Join(newer, "\n") + "\n"
		if err := os.WriteFile(versions, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
