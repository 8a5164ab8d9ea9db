package commands

import (
	"testing"

	"github.com/spf13/cobra"

	"murder/test/kit/helptext"
)

func TestHelp(t *testing.T) { helptext.Check(t, func() *cobra.Command { return newRoot(nil) }) }
