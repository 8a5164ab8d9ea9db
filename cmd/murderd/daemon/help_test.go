package daemon

import (
	"testing"

	"murder/test/kit/helptext"
)

func TestHelp(t *testing.T) { helptext.Check(t, newRoot) }
