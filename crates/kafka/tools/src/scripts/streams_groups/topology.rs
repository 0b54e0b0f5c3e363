//! `--describe --topology`: the text of Kafka Streams' `Topology.describe()`.

use andiron_client::admin::{TopologyDescription, TopologyNode, TopologyNodeKind};

/// The text, or why there is none.
pub(super) fn format(group: &str, description: &TopologyDescription) -> Result<String, String> {
    let (subtopologies, global_stores) = match description {
        TopologyDescription::Available { subtopologies, global_stores } => (subtopologies, global_stores),
        TopologyDescription::NotStored => {
            return Err(format!("No topology description is stored for streams group '{group}'."));
        }
        _ => {
            return Err(format!(
                "The broker failed to fetch the topology description for streams group '{group}'. See the broker logs for details."
            ));
        }
    };
    let mut text = "Topologies:\n".to_owned();
    for (id, nodes) in subtopologies {
        text += &subtopology(id, nodes);
    }
    for (id, nodes) in (subtopologies.len()..).zip(global_stores) {
        text += &subtopology(&format!("{id} for global store (will not generate tasks)"), nodes);
    }
    Ok(text)
}

fn subtopology(title: &str, nodes: &[TopologyNode]) -> String {
    let describe = |node: &TopologyNode| {
        let before = nodes.iter().filter(|other| other.successors.contains(&node.name)).map(|other| &other.name);
        let (name, to, from) = (&node.name, arrow("-->", node.successors.iter()), arrow("<--", before));
        match &node.kind {
            TopologyNodeKind::Source(topics) => {
                format!("    Source: {name} (topics: [{}]){to}\n", sorted(topics.iter()))
            }
            TopologyNodeKind::Processor(stores) => {
                format!("    Processor: {name} (stores: [{}]){to}{from}\n", sorted(stores.iter()))
            }
            TopologyNodeKind::Sink(topic) => {
                format!("    Sink: {name} (topic: {}){from}\n", topic.as_deref().unwrap_or("null"))
            }
        }
    };
    format!("   Sub-topology: {title}\n{}\n", nodes.iter().map(describe).collect::<String>())
}

fn arrow<'a>(arrow: &str, names: impl Iterator<Item = &'a String>) -> String {
    let names = sorted(names);
    format!("\n      {arrow} {}", if names.is_empty() { "none" } else { &names })
}

fn sorted<'a>(names: impl Iterator<Item = &'a String>) -> String {
    let mut names: Vec<&str> = names.map(String::as_str).collect();
    names.sort_unstable();
    names.join(", ")
}
