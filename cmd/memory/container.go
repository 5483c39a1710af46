package memory

import (
	"log/slog"
	"math"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"thermocline/cmd/config"
)

// container is what the heap may take in this process's control group: nine tenths of its limit, since
// stacks, the binary and the kernel's buffers count too.
func container() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil || limit > math.MaxInt64 { // no limit, or no control groups
		return math.MaxInt64
	}
	return int64(limit) / 10 * 9
}

// WarnOfContainer says so if the brokers' caches and queues may come to more than their container allows.
func WarnOfContainer(log *slog.Logger, brokers ...config.Config) { warnOf(container(), log, brokers) }

func warnOf(allowed int64, log *slog.Logger, brokers []config.Config) {
	needed := int64(0)
	for i := range brokers {
		needed += promise(&brokers[i])
	}
	if needed > allowed {
		log.Warn("the container's memory limit is too low for these settings, and under load the kernel may kill this process: "+
			"raise the limit, or lower tail.cache.bytes, cold.cache.bytes and queued.max.request.bytes", "usable_mib", allowed>>20, "needed_mib", needed>>20)
	}
}
