// SPDX-License-Identifier: Apache-2.0

// Command nats-load publishes to NATS JetStream (file storage) the way rmq-load sends to a RocketMQ
// broker: CONNS connections, WINDOW messages in flight on each, every message acknowledged.
// With -consumer it reads those messages instead, with WINDOW fetches in flight on each connection.
//
//	go install github.com/nats-io/nats-server/v2@latest
//	nats-server -a 127.0.0.1 -p 24222 -js -sd DIR &
//	go run . -url nats://127.0.0.1:24222 -conns 8 -window 64 -size 256 -seconds 6 -pid PID
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// options apply to every connection.
var options []nats.Option

func main() {
	url := flag.String("url", "nats://127.0.0.1:24222", "server")
	conns := flag.Int("conns", 1, "connections")
	window := flag.Int("window", 1, "messages in flight per connection")
	size := flag.Int("size", 256, "bytes per message")
	seconds := flag.Float64("seconds", 6, "measured time")
	pid := flag.Int("pid", 0, "server process, for its CPU time")
	asJSON := flag.Bool("json", false, "print one JSON object")
	consumer := flag.String("consumer", "", "consume as this new durable consumer")
	count := flag.Int("count", 1, "messages to consume at most")
	ackWait := flag.Duration("ack-wait", 30*time.Second, "time until a message is delivered again")
	awaitsAcks := flag.Bool("await-acks", false, "wait for the answer to each ack")
	replicas := flag.Int("replicas", 1, "replicas of the stream")
	authority := flag.String("ca", "", "file of the authority to trust")
	flag.Parse()
	if *authority != "" {
		options = append(options, nats.RootCAs(*authority))
	}
	duration := time.Duration(*seconds * float64(time.Second))
	if *consumer != "" {
		consumption{*url, *consumer, *conns, *window, duration, *ackWait, *count, *awaitsAcks}.run()
		return
	}

	admin, err := nats.Connect(*url, options...)
	check(err)
	js, err := admin.JetStream()
	check(err)
	_ = js.DeleteStream("LOAD")
	config := nats.StreamConfig{Name: "LOAD", Subjects: []string{"load.*"}, Storage: nats.FileStorage, Replicas: *replicas}
	// A new cluster needs a moment to find all its members.
	for attempt := 0; attempt < 50; attempt++ {
		if _, err = js.AddStream(&config); err == nil {
			break
		}
		time.Sleep(200 * time.Millisecond)
	}
	check(err)
	if *replicas > 1 {
		for member := range strings.SplitSeq(*url, ",") {
			awaitStream(member, *size)
		}
	}

	cpuBefore := cpuTicks(*pid)
	end := time.Now().Add(duration)
	latencies := make([][]time.Duration, *conns)
	var group sync.WaitGroup
	for c := range latencies {
		group.Add(1)
		go func() {
			defer group.Done()
			latencies[c] = publish(*url, *window, *size, end)
		}()
	}
	group.Wait()
	all := slices.Concat(latencies...)
	slices.Sort(all)
	total := len(all)
	rate := int(float64(total) / *seconds)
	micros := float64(cpuTicks(*pid)-cpuBefore) * 10_000 / float64(total)
	if *asJSON {
		check(json.NewEncoder(os.Stdout).Encode(map[string]any{"count": total, "msgs_per_s": rate, "cpu_us_per_msg": micros,
			"p99_us": all[total*99/100].Microseconds()}))
		return
	}
	fmt.Printf("acked %d msgs/s", rate)
	if *pid != 0 {
		fmt.Printf("  cpu %.2f us/msg", micros)
	}
	fmt.Println()
}

// awaitStream returns when this member passes messages on to the new stream's leader.
func awaitStream(url string, size int) {
	conn, err := nats.Connect(url, options...)
	check(err)
	defer conn.Close()
	js, err := conn.JetStream(nats.MaxWait(30 * time.Second))
	check(err)
	_, err = js.Publish("load.a", make([]byte, size), nats.RetryAttempts(1000), nats.RetryWait(20*time.Millisecond))
	check(err)
}

// publish sends until end, waiting for all of a window to be acknowledged before the next one.
// It returns for each message the time from the start of its window to the end.
func publish(url string, window, size int, end time.Time) []time.Duration {
	conn, err := nats.Connect(url, options...)
	check(err)
	defer conn.Close()
	var failure atomic.Value
	js, err := conn.JetStream(nats.PublishAsyncMaxPending(window),
		nats.PublishAsyncErrHandler(func(_ nats.JetStream, _ *nats.Msg, err error) { failure.Store(err.Error()) }))
	check(err)
	body := make([]byte, size)
	var latencies []time.Duration
	for start := time.Now(); start.Before(end); start = time.Now() {
		if window == 1 {
			_, err := js.Publish("load.a", body)
			check(err)
		} else {
			for range window {
				_, err := js.PublishAsync("load.a", body)
				check(err)
			}
			<-js.PublishAsyncComplete()
		}
		latencies = append(latencies, slices.Repeat([]time.Duration{time.Since(start)}, window)...)
	}
	if failed := failure.Load(); failed != nil {
		log.Fatal(failed)
	}
	return latencies
}

// cpuTicks returns user plus system time of a process in hundredths of a second; 0 without a process.
func cpuTicks(pid int) int {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0
	}
	var user, system int
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+2:]))
	fmt.Sscan(fields[11], &user)
	fmt.Sscan(fields[12], &system)
	return user + system
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
