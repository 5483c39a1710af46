package main

import "fmt"

// counted writes a number with its noun: "1 record", "2 records".
func counted[N int | int64](n N, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// byteSize writes a size in the largest decimal unit that fits it.
func byteSize(n int64) string {
	const step = 1000
	if n < step {
		return fmt.Sprintf("%d B", n)
	}

	units := []string{"kB", "MB", "GB", "TB", "PB"}
	size := float64(n) / step
	for size >= step && len(units) > 1 {
		size /= step
		units = units[1:]
	}
	return fmt.Sprintf("%.1f %s", size, units[0])
}
