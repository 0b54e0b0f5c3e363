//! Sends records at a steady rate and reads them at the same time; prints how long each took until it was read, and until
//! it was acknowledged.
//!
//! `cargo run --release -p andiron-client --example latency -- localhost:9092 TOPIC RATE SECONDS [bytes] [name=value ...]`
//!
//! The load is open-loop: a record's latency starts when it was due, not when it was sent, so a pause of the broker
//! counts for every record that waited for it (no coordinated omission). The topic must exist and be empty. The first
//! fifth of the time is not counted.

use std::error::Error;
use std::time::{Duration, Instant};

use andiron_client::{Client, ClientConfig, Delivery, ProducerRecord, TopicPartition};
use tokio::sync::mpsc;

/// Records that are due are sent together, this often.
const TICK: Duration = Duration::from_micros(250);

/// Latencies in microseconds of the records that count.
struct Latencies {
    name: &'static str,
    micros: Vec<u64>,
}

impl Latencies {
    fn print(mut self) {
        self.micros.sort_unstable();
        let at = |part: f64| match self.micros.len() {
            0 => f64::NAN,
            count => self.micros[((count - 1) as f64 * part).round() as usize] as f64 / 1e3,
        };
        let (median, p99, p999, most) = (at(0.5), at(0.99), at(0.999), at(1.0));
        println!("{}: median {median:.2} ms, p99 {p99:.2} ms, p99.9 {p999:.2} ms, max {most:.2} ms", self.name);
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let usage = "usage: latency BOOTSTRAP TOPIC RATE SECONDS [bytes] [name=value ...]";
    let mut arguments = std::env::args().skip(1).peekable();
    let bootstrap = arguments.next().ok_or(usage)?;
    let topic = arguments.next().ok_or(usage)?;
    let rate: u64 = arguments.next().ok_or(usage)?.parse()?;
    let seconds: u64 = arguments.next().ok_or(usage)?.parse()?;
    let size: usize = arguments.next_if(|argument| !argument.contains('=')).map_or(Ok(1024), |n| n.parse())?;
    let defaults = [("bootstrap.servers", bootstrap.as_str()), ("auto.offset.reset", "earliest"), ("linger.ms", "0")];
    let mut properties = defaults.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    for property in arguments {
        let (name, value) = property.split_once('=').ok_or("a property is name=value")?;
        properties.push((name.to_owned(), value.to_owned()));
    }

    let client = Client::new(ClientConfig::from_properties(properties)?);
    let count = rate * seconds;
    let skipped = count / 5;

    let partitions = client.topic(&topic).await?.partitions.len();
    let mut consumer = client.consumer()?;
    let all: Vec<TopicPartition> = (0..partitions).map(|n| TopicPartition::new(topic.as_str(), n as i32)).collect();
    consumer.assign(&all).await?;
    // Connects, so that the first records do not wait for that.
    consumer.poll(Duration::from_millis(200)).await?;

    let start = Instant::now() + Duration::from_millis(50);
    let due = move |n: u64| start + Duration::from_nanos(n * 1_000_000_000 / rate);
    let reader = tokio::spawn(async move {
        let mut latencies = Latencies { name: "send to read", micros: Vec::new() };
        let mut read = 0;
        while read < count {
            let records = consumer.poll(Duration::from_secs(10)).await.map_err(|error| error.to_string())?;
            if records.is_empty() {
                return Err(format!("{read} of {count} records were read, then none for ten seconds"));
            }
            let now = Instant::now();
            for record in records.iter() {
                let number =
                    record.value.as_ref().and_then(|value| value.get(..8)).ok_or("a record without a number")?;
                let number = u64::from_le_bytes(number.try_into().map_err(|_| "a record without a number")?);
                if number >= skipped {
                    latencies.micros.push(now.duration_since(due(number)).as_micros() as u64);
                }
            }
            read += records.len() as u64;
        }
        Ok(latencies)
    });

    // Acknowledgements of one partition come in order.
    let (acknowledged, mut outcomes) = mpsc::unbounded_channel();
    let mut lanes = Vec::new();
    for _ in 0..partitions {
        let (lane, mut deliveries) = mpsc::unbounded_channel::<(u64, Delivery)>();
        lanes.push(lane);
        let acknowledged = acknowledged.clone();
        tokio::spawn(async move {
            while let Some((number, delivery)) = deliveries.recv().await {
                let outcome = delivery.wait().await.map(|_| (number, Instant::now()));
                let _ = acknowledged.send(outcome);
            }
        });
    }
    drop(acknowledged);

    let producer = client.producer()?;
    let mut value = vec![b'a'; size.max(8)];
    let mut late = Latencies { name: "sent late", micros: Vec::new() };
    let mut sent = 0;
    while sent < count {
        // Tokio's timers round up to a millisecond. No other task runs on this thread.
        std::thread::sleep(TICK);
        while sent < count && due(sent) <= Instant::now() {
            value[..8].copy_from_slice(&sent.to_le_bytes());
            let partition = (sent % lanes.len() as u64) as usize;
            let record = ProducerRecord {
                topic: &topic,
                partition: Some(partition as i32),
                value: Some(&value),
                ..ProducerRecord::default()
            };
            let delivery = producer.send(&record).await?;
            lanes[partition].send((sent, delivery)).map_err(|_| "the program is ending")?;
            if sent >= skipped {
                late.micros.push(due(sent).elapsed().as_micros() as u64);
            }
            sent += 1;
        }
    }
    drop(lanes);
    producer.flush().await?;

    let mut latencies = Latencies { name: "send to acknowledgement", micros: Vec::new() };
    while let Some(outcome) = outcomes.recv().await {
        let (number, at) = outcome?;
        if number >= skipped {
            latencies.micros.push(at.duration_since(due(number)).as_micros() as u64);
        }
    }
    reader.await??.print();
    latencies.print();
    late.print();
    Ok(())
}
