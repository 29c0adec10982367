//! Descriptions of the settings, parsed from the doc comments of the `Options` structs. The source
//! files are embedded at compile time, so descriptions always match the code.

/// A section of the configuration.
#[derive(Debug, Clone, Copy)]
pub struct Section {
    /// Full name, such as `raft.compaction`.
    pub name: &'static str,
    source: &'static str,
    structure: &'static str,
}

/// A setting and its description.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// Key within the section.
    pub name: &'static str,
    /// Lines of the setting's doc comment.
    pub description: Vec<&'static str>,
}

macro_rules! section {
    ($name:literal, $file:literal, $structure:literal) => {
        Section { name: $name, source: include_str!($file), structure: $structure }
    };
}

/// All sections, in the order in which they are printed.
pub const SECTIONS: &[Section] = &[
    section!("node", "node.rs", "NodeOptions"),
    section!("listen.NAME", "listen.rs", "ListenOptions"),
    section!("server", "server.rs", "ServerOptions"),
    section!("server.client", "server.rs", "ClientOptions"),
    section!("server.peer", "server.rs", "PeerOptions"),
    section!("server.http", "server.rs", "PageOptions"),
    section!("server.dial", "server.rs", "DialOptions"),
    section!("tls", "../../../gateway/src/tls/options.rs", "TlsOptions"),
    section!("access", "../../../services/access/src/options.rs", "Options"),
    section!("cluster", "../../../services/cluster/src/lib.rs", "Options"),
    section!("broker", "../../../shards/src/options.rs", "Options"),
    section!("broker.produce", "../../../shards/src/options.rs", "ProduceOptions"),
    section!("broker.fetch", "../../../shards/src/options.rs", "FetchOptions"),
    section!("broker.route", "../../../shards/src/options.rs", "RouteOptions"),
    section!("broker.timers", "../../../shards/src/options.rs", "TimerOptions"),
    section!("broker.compaction", "../../../shards/src/options/compaction.rs", "CompactionOptions"),
    section!("broker.subscribe", "../../../shards/src/options/subscribe.rs", "SubscribeOptions"),
    section!("broker.requests", "../../../shards/src/options.rs", "RequestOptions"),
    section!("broker.queues", "../../../shards/src/options.rs", "QueueOptions"),
    section!("broker.groups", "../../../shards/src/options/groups.rs", "GroupOptions"),
    section!("broker.memory", "../../../shards/src/options/memory.rs", "MemoryOptions"),
    section!("raft", "../../../../raft/src/options.rs", "Options"),
    section!("raft.compaction", "../../../../storage/src/compaction.rs", "Options"),
    section!("storage", "../../../../storage/rocks/src/options.rs", "Options"),
    section!("segments", "../../../../storage/src/files/options.rs", "Options"),
    section!("grpc", "../../../gateway/grpc/src/options.rs", "Options"),
    section!("kafka", "../../../gateway/kafka/src/options.rs", "Options"),
    section!("sqs", "../../../gateway/sqs/src/options.rs", "Options"),
    section!("amqp", "../../../gateway/amqp/src/options.rs", "Options"),
    section!("management", "../../../gateway/management/src/options.rs", "Options"),
    section!("kurrentdb", "../../../gateway/kurrent/src/options.rs", "Options"),
    section!("console", "../../../gateway/console/src/options.rs", "Options"),
    section!("telemetry", "telemetry.rs", "TelemetryOptions"),
];

impl Section {
    /// Returns the section's fields in declaration order, including nested sections.
    #[must_use]
    pub fn settings(&self) -> Vec<Setting> {
        let start = format!("pub struct {} {{", self.structure);
        let lines = self.source.lines().skip_while(|line| *line != start).skip(1);
        let mut settings = Vec::new();
        let mut description = Vec::new();
        for line in lines.take_while(|line| *line != "}").map(str::trim) {
            if let Some(text) = line.strip_prefix("///") {
                description.push(text.trim());
            } else if let Some(name) =
                line.strip_prefix("pub ").and_then(|field| Some(field.split_once(':')?.0))
            {
                settings.push(Setting { name, description: std::mem::take(&mut description) });
            }
        }
        settings
    }
}
