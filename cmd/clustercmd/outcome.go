package clustercmd

import (
	"fmt"
	"io"
	"slices"

	"thermocline/metadata/controller"
)

// outcome is what the reports have shown of a request to balance. A new controller knows less than the one that took it.
type outcome struct {
	loadsKnown, unmoved, uneven bool
	// othersMoved tells of moves apart from those that the controller has chosen last, such as a growth's.
	othersMoved bool
}

func (o *outcome) add(r *controller.Report, answered bool) {
	o.othersMoved = o.othersMoved || len(r.Steps) > 0 || slices.ContainsFunc(r.Moving, isUnderWay)
	o.uneven = len(r.Planned)+len(r.Skipped) > 0

	if answered && r.LoadsKnown {
		o.loadsKnown, o.unmoved = true, r.Unmoved
	}
}

// neededNothing tells that the loads were measured, and nothing has moved.
func (o *outcome) neededNothing() bool { return o.unmoved && !o.othersMoved }

func (o *outcome) print(out io.Writer) {
	if o.neededNothing() {
		_, _ = fmt.Fprintln(out, "No partition was moved.")
	}
	if o.uneven {
		_, _ = fmt.Fprintln(out, "Partitions are still uneven by number. They are left so if even numbers would make the loads worse.")
	}
	if !o.loadsKnown {
		_, _ = fmt.Fprintln(out, "The loads of the partitions may not have counted: run this again when all brokers are ready, and run 0.4.0 or later.")
	}
}

// isUnderWay is false of a move that is done, which stays listed for a while.
func isUnderWay(f controller.Flow) bool { return f.Partitions+f.Slots > 0 }
