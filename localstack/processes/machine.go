package processes

import (
	"net"
	"os/exec"
	"slices"
	"strconv"
)

// Machine is where a process runs; package hosts makes some that can be hurt.
type Machine interface {
	// IP is the address that its processes listen on.
	IP() string
	// Start does there what cmd.Start does here.
	Start(cmd *exec.Cmd) error
}

// here is this machine, by its loopback interface.
type here struct{}

func (here) IP() string                { return "127.0.0.1" }
func (here) Start(cmd *exec.Cmd) error { return cmd.Start() }

// BrokerName names the process and the folder of broker i, from 0 on.
func BrokerName(i int) string { return "broker" + strconv.Itoa(i+1) }

// EtcdPorts are those of etcd's clients and peers, embedded or not.
func (c *Cluster) EtcdPorts() []int { return slices.Clone(c.etcd) }

func (c *Cluster) machine(name string) Machine {
	if c.options.Machine == nil {
		return here{}
	}
	return c.options.Machine(name)
}

func (c *Cluster) addr(name string, port int) string {
	return net.JoinHostPort(c.machine(name).IP(), strconv.Itoa(port))
}

func (c *Cluster) brokerAddr(i, port int) string { return c.addr(BrokerName(i), port) }

// calledAt is the address by which the other brokers reach a port of broker i.
func (c *Cluster) calledAt(i, port int) string {
	if c.options.Domain == "" {
		return c.brokerAddr(i, port)
	}
	return net.JoinHostPort(BrokerName(i)+"."+c.options.Domain, strconv.Itoa(port))
}
