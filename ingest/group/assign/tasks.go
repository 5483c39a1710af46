package assign

import (
	"cmp"
	"slices"
)

// Task is one partition of a subtopology of a Streams group.
type Task struct{ Subtopology, Partition int32 }

// Compare orders tasks by subtopology, then by partition.
func (t Task) Compare(o Task) int {
	return cmp.Or(cmp.Compare(t.Subtopology, o.Subtopology), cmp.Compare(t.Partition, o.Partition))
}

// Subtopology is what the assignor needs to know of one.
type Subtopology struct {
	Tasks    int32
	Stateful bool
}

// Thread is a member of a Streams group, with its tasks, which are sorted.
type Thread struct {
	// Process is shared by the threads of one instance, which also share its state directory.
	Process         string
	Active, Standby []Task
}

// Tasks assigns the tasks of a Streams group, and returns the threads with their new tasks.
//
// Each task is active on one thread. Processes get tasks in proportion to their threads, the
// stateful ones by themselves and all together. A task stays where it is if that balance allows,
// and otherwise prefers a process with a standby of it. Each stateful task has as many standbys
// as are asked for, if there are enough processes: no process has a task twice.
func Tasks(threads []Thread, subtopologies []Subtopology, standbys int) []Thread {
	if len(threads) == 0 {
		return nil
	}

	var stateful, stateless []Task
	for i, s := range subtopologies {
		for p := range s.Tasks {
			if s.Stateful {
				stateful = append(stateful, Task{int32(i), p})
			} else {
				stateless = append(stateless, Task{int32(i), p})
			}
		}
	}

	// Tasks are spread over the processes first, and then over the threads of each.
	a := newTaskProblem(threads)
	wasActive := a.inProcesses(a.wasActive)
	wasStandby := a.inProcesses(a.wasStandby)
	processes := &bins{weights: a.weights(), loads: make([]int, len(a.processes))}
	withState := processes.spread(stateful, wasActive, wasStandby)
	without := processes.spread(stateless, wasActive)
	copies := placeStandbys(withState, processes.weights, min(standbys, len(a.processes)-1), wasStandby, wasActive)

	out := make([]Thread, len(threads))
	for p, members := range a.processes {
		within := &bins{weights: slices.Repeat([]int{1}, len(members)), loads: make([]int, len(members))}
		active := a.inThreads(p, a.wasActive)
		standby := a.inThreads(p, a.wasStandby)
		first := within.spread(withState[p], active, standby)
		second := within.spread(without[p], active)
		third := within.spread(copies[p], standby, active)

		for i, m := range members {
			out[m] = Thread{Process: threads[m].Process, Active: slices.Concat(first[i], second[i]), Standby: third[i]}
			slices.SortFunc(out[m].Active, Task.Compare)
		}
	}
	return out
}

// taskProblem numbers the processes, and knows which threads had each task.
type taskProblem struct {
	processes             [][]int // the threads of each
	process, rank         []int   // by thread: its process, and its place in that
	wasActive, wasStandby map[Task][]int
}

func newTaskProblem(threads []Thread) *taskProblem {
	a := &taskProblem{wasActive: map[Task][]int{}, wasStandby: map[Task][]int{}}
	numbers := map[string]int{}
	for m, t := range threads {
		p, known := numbers[t.Process]
		if !known {
			p = len(a.processes)
			numbers[t.Process] = p
			a.processes = append(a.processes, nil)
		}

		a.process = append(a.process, p)
		a.rank = append(a.rank, len(a.processes[p]))
		a.processes[p] = append(a.processes[p], m)
		for _, task := range t.Active {
			a.wasActive[task] = append(a.wasActive[task], m)
		}
		for _, task := range t.Standby {
			a.wasStandby[task] = append(a.wasStandby[task], m)
		}
	}
	return a
}

func (a *taskProblem) weights() (threads []int) {
	for _, members := range a.processes {
		threads = append(threads, len(members))
	}
	return threads
}

// A preference lists the bins that a task would like to be in.
type preference func(Task) []int

// inProcesses prefers the processes whose threads had a task.
func (a *taskProblem) inProcesses(had map[Task][]int) preference {
	return func(t Task) (out []int) {
		for _, m := range had[t] {
			out = append(out, a.process[m])
		}
		return out
	}
}

// inThreads prefers those threads of a process that had a task.
func (a *taskProblem) inThreads(process int, had map[Task][]int) preference {
	return func(t Task) (out []int) {
		for _, m := range had[t] {
			if a.process[m] == process {
				out = append(out, a.rank[m])
			}
		}
		return out
	}
}

// byPartition mixes the subtopologies, so that whoever keeps the first tasks keeps some of each.
func byPartition(a, b Task) int {
	return cmp.Or(cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Subtopology, b.Subtopology))
}

func sum(numbers []int) (total int) {
	for _, n := range numbers {
		total += n
	}
	return total
}

// bins are processes, or the threads of one, with the number of tasks that each has got so far.
type bins struct{ weights, loads []int }

// spread adds tasks, so that each bin has its share of all, rounded down or up. It returns the
// tasks that each bin has got, sorted. Earlier preferences count more than later ones.
func (b *bins) spread(tasks []Task, preferences ...preference) [][]Task {
	total := len(tasks) + sum(b.loads)
	weight := sum(b.weights)
	share := func(i int) int { return total * b.weights[i] / weight }
	extra := total // how many shares may still be rounded up
	for i, load := range b.loads {
		extra -= max(load, share(i))
	}

	out := make([][]Task, len(b.loads))
	take := func(i int, t Task, roundUp bool) bool {
		if b.loads[i] >= share(i) {
			if !roundUp || extra <= 0 || b.loads[i]*weight >= total*b.weights[i] {
				return false
			}
			extra--
		}
		b.loads[i]++
		out[i] = append(out[i], t)
		return true
	}

	left := slices.SortedFunc(slices.Values(tasks), byPartition)
	for _, prefers := range preferences {
		for _, roundUp := range [2]bool{false, true} {
			left = slices.DeleteFunc(left, func(t Task) bool {
				return slices.ContainsFunc(prefers(t), func(i int) bool { return take(i, t, roundUp) })
			})
		}
	}
	// The rest is dealt out in turns, which spreads each subtopology too.
	slices.SortFunc(left, Task.Compare)
	for open := indexes(len(b.loads)); len(left) > 0; {
		open = slices.DeleteFunc(open, func(i int) bool {
			if len(left) == 0 || !take(i, left[0], true) {
				return true
			}
			left = left[1:]
			return false
		})
	}

	for _, got := range out {
		slices.SortFunc(got, Task.Compare)
	}
	return out
}

func indexes(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// placeStandbys gives each of the processes' active tasks so many standbys in other processes, and
// returns those of each process. One gets more than its share only if no other can take a task.
func placeStandbys(active [][]Task, weights []int, copies int, preferences ...preference) [][]Task {
	out := make([][]Task, len(active))
	holders := map[Task][]int{}
	var tasks []Task
	for p, list := range active {
		for _, t := range list {
			tasks = append(tasks, t)
			holders[t] = []int{p}
		}
	}

	total := len(tasks) * copies
	weight := sum(weights)
	full := func(p int) bool { return len(out[p])*weight >= total*weights[p] }
	place := func(t Task, p int) {
		if len(holders[t]) <= copies && !slices.Contains(holders[t], p) {
			out[p] = append(out[p], t)
			holders[t] = append(holders[t], p)
		}
	}

	// keep follows the preferences, as far as processes have room or regardless of it.
	keep := func(t Task, regardless bool) {
		for _, prefers := range preferences {
			for _, p := range prefers(t) {
				if regardless || !full(p) {
					place(t, p)
				}
			}
		}
	}

	for _, t := range slices.SortedFunc(slices.Values(tasks), byPartition) {
		keep(t, false)
	}

	// The processes that may have room take turns. The tasks of one process come one after the
	// other, so their standbys are spread, and all others can share its work when it fails.
	queue := indexes(len(active))
	next := 0
	for _, t := range tasks {
		for n := len(queue); n > 0 && len(holders[t]) <= copies; n-- {
			p := queue[0]
			queue = queue[1:]
			if !full(p) {
				place(t, p)
				queue = append(queue, p)
			}
		}

		keep(t, true)
		for ; len(holders[t]) <= copies; next++ {
			place(t, next%len(active))
		}
	}
	return out
}
