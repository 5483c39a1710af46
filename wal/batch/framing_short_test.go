package batch

import "testing"

func TestAnLZ4FrameThatIsCutShortIsUnusual(t *testing.T) {
	frame := []byte{0x04, 0x22, 0x4d, 0x18, lz4Independent, 0x40, 0, 1, 0, 0, 0x80, 'x', 0, 0, 0, 0}

	for length := range len(frame) + 1 {
		if found, want := isOneLZ4Frame(frame[:length]), length == len(frame); found != want {
			t.Errorf("%d of %d bytes: expected %v, found %v", length, len(frame), want, found)
		}
	}
}
