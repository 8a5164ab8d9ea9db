package moves

import (
	"testing"

	"murder/test/kit/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
