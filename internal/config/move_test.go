package config

import (
	"testing"
	"time"
)

func TestExplicitSettleDiffersFromItsDefault(t *testing.T) {
	unset, set := Default(Coordinator), Default(Coordinator)
	if err := set.Set("move.settle", "15m"); err != nil {
		t.Fatal(err)
	}

	added, _ := unset.Reload(set)
	removed, _ := set.Reload(unset)
	if added.Move.Settle != (Wait{15 * time.Minute, true}) || removed.Move.Settle != (Wait{15 * time.Minute, false}) {
		t.Errorf("with the key: %#v; without it: %#v", added.Move.Settle, removed.Move.Settle)
	}
}
