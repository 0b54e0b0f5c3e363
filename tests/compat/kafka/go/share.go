// franz-go's share consumer. The group "go-jobs" must start at the earliest offset.
package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Receives exactly these values with their delivery counts, and acknowledges each as `verdicts` says.
func receive(ctx context.Context, c *kgo.Client, expected string, verdicts map[string]kgo.AckStatus) {
	var found []string
	for len(found) < len(strings.Fields(expected)) {
		fetches := c.PollFetches(ctx)
		ok(fetches.Err(), "a share fetch")
		for _, record := range fetches.Records() {
			found = append(found, fmt.Sprintf("%s%d", record.Value, record.DeliveryCount()))
			record.Ack(verdicts[string(record.Value)])
		}
		ok(c.FlushAcks(ctx), "acknowledgements")
	}
	that(strings.Join(found, " ") == expected, "expected", expected, "found", found)
}

func share(ctx context.Context) {
	create(ctx, "go-jobs", 1)
	check := func(_ *kgo.Client, results kgo.ShareAckResults) { ok(results.Error(), "an acknowledgement") }
	c := client(kgo.ShareGroup("go-jobs"), kgo.ConsumeTopics("go-jobs"), kgo.DefaultProduceTopic("go-jobs"), kgo.ShareAckCallback(check))
	defer c.Close()
	ok(c.ProduceSync(ctx, kgo.StringRecord("a"), kgo.StringRecord("b"), kgo.StringRecord("c")).FirstErr(), "produce")
	receive(ctx, c, "a1 b1 c1 c2", map[string]kgo.AckStatus{"a": kgo.AckAccept, "b": kgo.AckReject, "c": kgo.AckRelease})
	receive(ctx, c, "c3", map[string]kgo.AckStatus{"c": kgo.AckAccept})
	ok(c.ProduceSync(ctx, kgo.StringRecord("d")).FirstErr(), "produce")
	receive(ctx, c, "d1", map[string]kgo.AckStatus{"d": kgo.AckAccept})
}
