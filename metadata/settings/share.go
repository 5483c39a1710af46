package settings

import (
	"errors"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// ofShareGroups are the brokers' settings for share groups (KIP-932), as in Kafka 4.3.
var ofShareGroups = slices.Concat(timingRows("share", "share group"), []Setting{
	integer("group.share.max.size", "200", 1, "Members of a share group.").upTo(1000),
	integer("group.share.max.share.sessions", "2000", 1, "Share sessions that a broker keeps."),
	list("group.share.assignors", "simple", "The assignor of share groups.").oneOf("simple"),
	integer("group.share.delivery.count.limit", "5", 2, "How often a share group delivers a record at most.").upTo(10),
	integer("group.share.min.delivery.count.limit", "2", 2, "Lowest delivery limit that a share group may be given.").upTo(5),
	integer("group.share.max.delivery.count.limit", "10", 5, "Highest delivery limit that a share group may be given.").upTo(25),
	integer("group.share.record.lock.duration.ms", "30000", 1000, "How long a record stays acquired by a member of a share group.").upTo(3_600_000),
	integer("group.share.min.record.lock.duration.ms", "15000", 1000, "Shortest lock duration that a share group may be given.").upTo(30_000),
	integer("group.share.max.record.lock.duration.ms", "60000", 30_000, "Longest lock duration that a share group may be given.").upTo(3_600_000),
	integer("group.share.partition.max.record.locks", "2000", 100, "Records of a partition that a share group may have in flight at once.").upTo(10_000),
	integer("group.share.min.partition.max.record.locks", "100", 100, "Lowest limit of records in flight that a share group may be given.").upTo(2000),
	integer("group.share.max.partition.max.record.locks", "4000", 2000, "Highest limit of records in flight that a share group may be given.").upTo(10_000),
})

// timingRows are the brokers' defaults and bounds for the timing of one kind of group.
func timingRows(kind, noun string) []Setting {
	prefix, given := "group."+kind+".", " that a "+noun+" may be given."
	return []Setting{
		integer(prefix+"session.timeout.ms", "45000", 1, "Session timeout of members of "+noun+"s."),
		integer(prefix+"min.session.timeout.ms", "45000", 1, "Shortest session timeout"+given),
		integer(prefix+"max.session.timeout.ms", "60000", 1, "Longest session timeout"+given),
		integer(prefix+"heartbeat.interval.ms", "5000", 1, "Heartbeat interval of members of "+noun+"s."),
		integer(prefix+"min.heartbeat.interval.ms", "5000", 1, "Shortest heartbeat interval"+given),
		integer(prefix+"max.heartbeat.interval.ms", "15000", 1, "Longest heartbeat interval"+given),
		integer(prefix+"assignment.interval.ms", "1000", 0, "Minimum time between two assignments of a "+noun+".").dynamic(),
		integer(prefix+"min.assignment.interval.ms", "0", 0, "Shortest assignment interval"+given),
		integer(prefix+"max.assignment.interval.ms", "15000", 0, "Longest assignment interval"+given),
	}
}

// The values of Share.OffsetReset that are no duration.
const (
	ResetLatest   = -1
	ResetEarliest = -2
)

// Share holds what is in force for one share group.
type Share struct {
	Group
	// RecordLockDuration is in milliseconds.
	RecordLockDuration                 int64
	DeliveryCountLimit, MaxRecordLocks int
	ReadCommitted, Renew               bool
	// OffsetReset is ResetLatest, ResetEarliest, or how many milliseconds before now the group begins to read.
	OffsetReset int64
}

// Share returns what is in force for a share group with this config, which may be nil.
func (v *Values) Share(config map[string]string) Share {
	own := func(name string) string { return strings.TrimSpace(config[name]) }

	// Earlier releases stored durations without parsing them. A bad one counts as the default.
	reset, _ := parseOffsetReset(own("share.auto.offset.reset"))
	return Share{
		Group:              v.timing("share", config),
		RecordLockDuration: v.groupInt(config, "share.record.lock.duration.ms"),
		DeliveryCountLimit: int(v.groupInt(config, "share.delivery.count.limit")),
		MaxRecordLocks:     int(v.groupInt(config, "share.partition.max.record.locks")),
		ReadCommitted:      own("share.isolation.level") == "read_committed",
		Renew:              !strings.EqualFold(own("share.renew.acknowledge.enable"), "false"),
		OffsetReset:        reset,
	}
}

// byDuration matches days, hours, minutes, seconds and their fraction, as ISO 8601 writes them.
var byDuration = regexp.MustCompile(`^by_duration:(?i:P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:[.,](\d{0,9}))?S)?)?)$`)

// parseOffsetReset reads share.auto.offset.reset. With an error it returns ResetLatest.
func parseOffsetReset(text string) (int64, error) {
	switch text {
	case "latest":
		return ResetLatest, nil
	case "earliest":
		return ResetEarliest, nil
	}

	parts := byDuration.FindStringSubmatch(text)
	if parts == nil || strings.ContainsAny(text[len(text)-1:], "PpTt") {
		return ResetLatest, errors.New("write latest, earliest, or days, hours, minutes and seconds as in by_duration:P1DT2H30M")
	}

	// Of the fraction, the milliseconds count.
	total := number((parts[5] + "000")[:3])
	for i, unit := range []int64{86_400_000, 3_600_000, 60_000, 1000} {
		n, err := strconv.ParseInt("0"+parts[i+1], 10, 64)
		if err != nil || n > (math.MaxInt64-total)/unit {
			return ResetLatest, errors.New("the duration is too long: write earliest")
		}
		total += n * unit
	}
	return total, nil
}

func checkOffsetReset(text string) error {
	_, err := parseOffsetReset(text)
	return err
}
