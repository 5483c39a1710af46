package tables

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/settings"
)

func TestRowsBeforeATablesStartLeaveToTheMillisecond(t *testing.T) {
	year := fmt.Sprint((365 * 24 * time.Hour).Milliseconds())

	for _, c := range []struct{ setting, value, want string }{
		{settings.TableRetention, "-1", "after at untimed"},
		{settings.TableRetention, year, "after at untimed"},
		{settings.TableMode, settings.ModeUpsert, "after at untimed"},
		{settings.TableRetention, "-2", "after at before late untimed"},
	} {
		p := newPeople(t, time.Hour)
		*p.log = *newLog(1)
		p.topic.Config[c.setting] = c.value

		start := p.clock.Add(-time.Minute).UnixMilli()
		for value, at := range map[string]int64{"untimed": -1, "before": start - 1, "at": start, "after": start + 1} {
			p.log.put(0, at, []byte(value), []byte(value))
		}
		p.expectValues("without a start", "after at before untimed")

		p.topic.Config[settings.TableStart] = fmt.Sprint(start)
		settle(t, p.writer, p.topic, &p.progress)
		p.log.put(0, start-1, []byte("late"), []byte("late"))
		settle(t, p.writer, p.topic, &p.progress)

		if found := p.values(); found != c.want {
			t.Errorf("%s=%s: expected the rows %s, found %s", c.setting, c.value, c.want, found)
		}
	}
}

func TestFirstRowsFollowATablesOwnRetention(t *testing.T) {
	p := newPeople(t, time.Hour)
	*p.log = *newLog(2)
	p.topic.Shards = make([]metadata.ShardID, 2)
	p.topic.Config[settings.TableRetention] = "-1"

	start := p.clock.Add(-time.Minute).UnixMilli()
	p.log.put(1, start-1, []byte("k"), []byte("old"))
	for _, at := range []int64{start - 1, start, start - 1, start} {
		p.log.put(0, at, []byte("k"), []byte("v"))
		settle(t, p.writer, p.topic, &p.progress)
	}

	expect := func(want map[int32]int64) {
		t.Helper()

		v, err := p.Load(t.Context(), p.topic)
		if err != nil {
			t.Fatal(err)
		}
		if found, err := p.FirstRows(t.Context(), p.topic, v); err != nil || !maps.Equal(found, want) {
			t.Errorf("expected %v, found %v and %v", want, found, err)
		}
	}
	expect(map[int32]int64{0: 0, 1: 0})

	p.topic.Config[settings.TableStart] = fmt.Sprint(start)
	settle(t, p.writer, p.topic, &p.progress)
	expect(map[int32]int64{0: 1})
}
