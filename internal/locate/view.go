package locate

import "murder/internal/mbox"

// FullView has every optional method that this package looks for in an mbox.View. The daemon asserts that its map does.
type FullView interface {
	moveView
	switchoverView
	pairView
	fenceView
	unconfirmedView
	ownerView
}

type (
	moveView interface {
		MoveState(mbox.Name) (open, held bool)
	}
	switchoverView  interface{ OffLimits(mbox.Server) bool }
	pairView        interface{ Active(mbox.Server) mbox.Server }
	fenceView       interface{ Fenced(mbox.Server) bool }
	unconfirmedView interface{ Unconfirmed(mbox.Name, int64) bool }
	ownerView       interface{ OwnerInDoubt(mbox.Name) bool }
)
