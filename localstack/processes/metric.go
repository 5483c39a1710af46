package processes

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Metric adds up all samples of a name, over the brokers that have these HTTP addresses. A
// broker without any is an error.
func Metric(name string, brokers ...string) (sum float64, err error) {
	for _, address := range brokers {
		v, err := metric(name, address)
		if err != nil {
			return 0, fmt.Errorf("processes: %s of %s: %w", name, address, err)
		}
		sum += v
	}
	return sum, nil
}

func metric(name, address string) (sum float64, err error) {
	resp, err := (&http.Client{Timeout: time.Minute}).Get(address + "/metrics")
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}
	err = fmt.Errorf("no such metric (%s)", resp.Status)
	for line := range strings.SplitSeq(string(page), "\n") {
		if strings.HasPrefix(line, name+"{") || strings.HasPrefix(line, name+" ") {
			var v float64
			if v, err = strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64); err != nil {
				return 0, err
			}
			sum += v
		}
	}
	return sum, err
}
