package archive

import (
	"testing"
	"time"

	"thermocline/tiering/format"
)

func TestCutsThatArriveAtOnceKeepTheirPast(t *testing.T) {
	inBubble(t, 1, CutterOptions{Age: 2 * time.Minute, Window: 2 * time.Hour, Delay: time.Minute}, func(w *cutting) {
		w.after(15 * time.Minute)
		w.office.Store(-1)
		w.after(2 * cutLook)

		// As in a move, each gets the time of its arrival.
		moved, err := Cuts(w.ctx, w.objects, "c")
		w.check(err)
		for _, info := range moved {
			cut, err := ReadCut(w.ctx, w.objects, "c", info.Number)
			w.check(err)
			_, err = w.objects.Delete(w.ctx, []string{format.CutKey("c", info.Number)})
			w.check(err)
			_, err = WriteCut(w.ctx, w.objects, cut)
			w.check(err)
		}

		w.elect(1)
		w.after(5 * time.Minute)
		for _, info := range moved {
			if !w.has(format.CutKey("c", info.Number)) {
				t.Errorf("checkpoint %d of %d is thinned out, although they were written a minute apart", info.Number, len(moved))
			}
		}

		w.after(2 * time.Hour)
		if w.has(format.CutKey("c", moved[0].Number)) {
			t.Error("they outlast the window")
		}
	})
}
