// The pages of `docs`. Only rustdoc reads them, so a changed page does not rebuild the crate.
// `.ci/links.py` writes the attributes that define links.
#![cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[ARCHITECTURE.md]: crate::guide::elsewhere#architecture-md",
    doc = "[CHANGELOG.md]: crate::guide::changelog",
    doc = "[CONTRIBUTING.md]: crate::guide::elsewhere#contributing-md",
    doc = "[README.md]: crate",
    doc = "[SECURITY.md]: crate::guide::security",
    doc = "[any-service.md]: crate::guide::any_service",
    doc = "[any-service.md#retry-only-some-errors]: crate::guide::any_service#retry-only-some-errors",
    doc = "[any-service.md#which-errors-count]: crate::guide::any_service#which-errors-count",
    doc = "[balancing.md]: crate::guide::balancing",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[batching.md]: crate::guide::batching",
    doc = "[benchmarks.md]: crate::guide::benchmarks",
    doc = "[breaker.md]: crate::guide::breaker",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[caching.md]: crate::guide::caching",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[consumers.md]: crate::guide::consumers",
    doc = "[coordination.md]: crate::guide::coordination",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[decisions/README.md]: crate::guide::elsewhere#docs-decisions-readme-md",
    doc = "[degradation.md]: crate::guide::degradation",
    doc = "[errors.md]: crate::guide::errors",
    cfg_attr(
        docsrs,
        doc = "[etcd/README.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/index.html"
    ),
    doc = "[etcd/README.md]: crate::guide::elsewhere#stores-etcd-readme-md",
    cfg_attr(
        docsrs,
        doc = "[etcd/settings.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/struct.SettingsWatch.html"
    ),
    doc = "[etcd/settings.md]: crate::guide::elsewhere#stores-etcd-docs-settings-md",
    doc = "[examples/README.md]: crate::guide::elsewhere#examples-readme-md",
    doc = "[examples/orders/README.md]: crate::guide::elsewhere#examples-orders-readme-md",
    doc = "[features.md]: crate::guide::features",
    doc = "[first-steps.md]: crate::guide::first_steps",
    doc = "[frameworks.md]: crate::guide::frameworks",
    doc = "[grpc.md]: crate::guide::grpc",
    doc = "[idempotency.md]: crate::guide::idempotency",
    cfg_attr(
        docsrs,
        doc = "[kubernetes/README.md]: https://docs.rs/mainstay-kubernetes/latest/mainstay_kubernetes/index.html"
    ),
    doc = "[kubernetes/README.md]: crate::guide::elsewhere#stores-kubernetes-readme-md",
    doc = "[layers.md]: crate::guide::layers",
    doc = "[limits.md]: crate::guide::limits",
    doc = "[limits.md#try-a-limit-before-you-enforce-it]: crate::guide::limits#try-a-limit-before-you-enforce-it",
    cfg_attr(
        not(feature = "rate"),
        doc = "[mainstay::rate#a-limit-for-several-processes]: crate::guide::features"
    ),
    doc = "[mainstay::rate#a-limit-for-several-processes]: crate::rate#a-limit-for-several-processes",
    doc = "[measurements/README.md]: crate::guide::elsewhere#docs-measurements-readme-md",
    doc = "[migrating.md]: crate::guide::migrating",
    doc = "[migrating.md#choose-what-happens-in-an-outage]: crate::guide::migrating#choose-what-happens-in-an-outage",
    cfg_attr(
        docsrs,
        doc = "[opentelemetry/README.md]: https://docs.rs/mainstay-opentelemetry/latest/mainstay_opentelemetry/index.html"
    ),
    doc = "[opentelemetry/README.md]: crate::guide::elsewhere#crates-opentelemetry-readme-md",
    doc = "[operations.md]: crate::guide::operations",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html"
    ),
    doc = "[postgres/README.md]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/debezium.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/outbox/debezium/index.html"
    ),
    doc = "[postgres/debezium.md]: crate::guide::elsewhere#stores-postgres-docs-debezium-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/outbox.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/outbox/index.html"
    ),
    doc = "[postgres/outbox.md]: crate::guide::elsewhere#stores-postgres-docs-outbox-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/replicas.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/replicas/index.html"
    ),
    doc = "[postgres/replicas.md]: crate::guide::elsewhere#stores-postgres-docs-replicas-md",
    doc = "[recipes.md]: crate::guide::recipes",
    doc = "[recipes.md#a-custom-classifier]: crate::guide::recipes#a-custom-classifier",
    doc = "[recipes.md#a-new-token-after-a-401]: crate::guide::recipes#a-new-token-after-a-401",
    doc = "[recipes.md#a-server-without-a-proxy]: crate::guide::recipes#a-server-without-a-proxy",
    doc = "[recipes.md#a-timeout-for-one-route]: crate::guide::recipes#a-timeout-for-one-route",
    doc = "[recipes.md#a-wait-from-an-error]: crate::guide::recipes#a-wait-from-an-error",
    doc = "[recipes.md#limits-by-plan]: crate::guide::recipes#limits-by-plan",
    doc = "[recipes.md#no-retry-for-one-request]: crate::guide::recipes#no-retry-for-one-request",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html"
    ),
    doc = "[redis/README.md]: crate::guide::elsewhere#stores-redis-readme-md",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md#failover]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html#failover"
    ),
    doc = "[redis/README.md#failover]: crate::guide::elsewhere#stores-redis-readme-md",
    doc = "[releasing.md]: crate::guide::releasing",
    cfg_attr(
        docsrs,
        doc = "[replication/README.md]: https://docs.rs/mainstay-replication/latest/mainstay_replication/index.html"
    ),
    doc = "[replication/README.md]: crate::guide::elsewhere#crates-replication-readme-md",
    cfg_attr(
        docsrs,
        doc = "[replication/clocks.md]: https://docs.rs/mainstay-replication/latest/mainstay_replication/clock/index.html"
    ),
    doc = "[replication/clocks.md]: crate::guide::elsewhere#crates-replication-docs-clocks-md",
    doc = "[replication/merging.md]: crate::guide::elsewhere#crates-replication-docs-merging-md",
    cfg_attr(
        docsrs,
        doc = "[replication/register.md#in-a-partition]: https://docs.rs/mainstay-replication/latest/mainstay_replication/struct.Register.html#in-a-partition"
    ),
    doc = "[replication/register.md#in-a-partition]: crate::guide::elsewhere#crates-replication-docs-register-md",
    doc = "[retry-storm.md]: crate::guide::retry_storm",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[retry.md#choose-the-errors]: crate::guide::retry#choose-the-errors",
    cfg_attr(
        docsrs,
        doc = "[saga/README.md]: https://docs.rs/mainstay-saga/latest/mainstay_saga/index.html"
    ),
    doc = "[saga/README.md]: crate::guide::elsewhere#crates-saga-readme-md",
    doc = "[scatter.md]: crate::guide::scatter",
    doc = "[scheduled-jobs.md]: crate::guide::scheduled_jobs",
    doc = "[sdks.md]: crate::guide::sdks",
    doc = "[servers.md]: crate::guide::servers",
    doc = "[servers.md#behind-a-proxy]: crate::guide::servers#behind-a-proxy",
    doc = "[servers.md#overload]: crate::guide::servers#overload",
    doc = "[settings.toml]: crate::guide::layer_settings",
    doc = "[stability.md]: crate::guide::stability",
    doc = "[stability.md#minimum-rust]: crate::guide::stability#minimum-rust",
    doc = "[stacks.toml]: crate::guide::stack_settings",
    doc = "[status.md]: crate::guide::status",
    doc = "[testing.md]: crate::guide::testing",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = "[tracing.md]: crate::guide::tracing",
    doc = "[troubleshooting.md]: crate::guide::troubleshooting",
    doc = ""
)]
#![cfg_attr(doc, doc = include_str!("../docs/README.md"))]
#![cfg_attr(not(doc), allow(missing_docs, reason = "only rustdoc reads the pages"))]

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[clients.md]: crate::guide::clients",
    cfg_attr(
        not(feature = "balance"),
        doc = "[mainstay::balance]: crate::guide::features"
    ),
    doc = "[mainstay::balance]: crate::balance",
    cfg_attr(
        not(feature = "balance"),
        doc = "[mainstay::balance::Dns]: crate::guide::features"
    ),
    doc = "[mainstay::balance::Dns]: crate::balance::Dns",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker#clients-that-stay-locked-out]: crate::guide::features"
    ),
    doc = "[mainstay::breaker#clients-that-stay-locked-out]: crate::breaker#clients-that-stay-locked-out",
    doc = "[measurements/balancing.md]: crate::guide::elsewhere#docs-measurements-balancing-md",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[status.md#probes]: crate::guide::status#probes",
    doc = "[status.md#shutdown]: crate::guide::status#shutdown",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/balancing.md"))]
pub mod balancing {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[batching.md]: crate::guide::batching",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[limits.md]: crate::guide::limits",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry#batch-mode]: crate::guide::features"
    ),
    doc = "[mainstay::retry#batch-mode]: crate::retry#batch-mode",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[retry.md#how-it-works]: crate::guide::retry#how-it-works",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/batch-mode.md"))]
pub mod batch_mode {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[decisions/stack.md#calls-without-a-service]: crate::guide::elsewhere#docs-decisions-stack-md",
    cfg_attr(
        not(feature = "stack"),
        doc = "[mainstay::stack]: crate::guide::features"
    ),
    doc = "[mainstay::stack]: crate::stack",
    doc = "[measurements/server.md]: crate::guide::elsewhere#docs-measurements-server-md",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/benchmarks.md"))]
pub mod benchmarks {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#retry-only-some-errors]: crate::guide::any_service#retry-only-some-errors",
    doc = "[any-service.md#which-errors-count]: crate::guide::any_service#which-errors-count",
    doc = "[balancing.md]: crate::guide::balancing",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[clients.md#the-order]: crate::guide::clients#the-order",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[degradation.md#a-fallback]: crate::guide::degradation#a-fallback",
    doc = "[first-steps.md#an-async-function]: crate::guide::first_steps#an-async-function",
    doc = "[grpc.md#errors]: crate::guide::grpc#errors",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker]: crate::guide::features"
    ),
    doc = "[mainstay::breaker]: crate::breaker",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker#clients-that-stay-locked-out]: crate::guide::features"
    ),
    doc = "[mainstay::breaker#clients-that-stay-locked-out]: crate::breaker#clients-that-stay-locked-out",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker#idempotency-keys]: crate::guide::features"
    ),
    doc = "[mainstay::breaker#idempotency-keys]: crate::breaker#idempotency-keys",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::BreakerConfig::forget_failures]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::BreakerConfig::forget_failures]: crate::breaker::BreakerConfig::forget_failures",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::BreakerConfig::overdue_factor]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::BreakerConfig::overdue_factor]: crate::breaker::BreakerConfig::overdue_factor",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::BreakerConfig::textbook]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::BreakerConfig::textbook]: crate::breaker::BreakerConfig::textbook",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::BreakerLayer#what-you-will-see]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::BreakerLayer#what-you-will-see]: crate::breaker::BreakerLayer#what-you-will-see",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::Cancelled]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::Cancelled]: crate::breaker::Cancelled",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::Rule]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::Rule]: crate::breaker::Rule",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::Rule#outages]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::Rule#outages]: crate::breaker::Rule#outages",
    doc = "[migrating.md#circuit-breakers]: crate::guide::migrating#circuit-breakers",
    doc = "[operations.md#logs]: crate::guide::operations#logs",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    doc = "[status.md#which-checks-are-essential]: crate::guide::status#which-checks-are-essential",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/breaker.md"))]
pub mod breaker {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[breaker.md]: crate::guide::breaker",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[limits.md]: crate::guide::limits",
    doc = "[limits.md#a-rate-limit-for-each-client]: crate::guide::limits#a-rate-limit-for-each-client",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead]: crate::bulkhead",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead#adaptive-limit]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead#adaptive-limit]: crate::bulkhead#adaptive-limit",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead::BulkheadConfig::queue]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead::BulkheadConfig::queue]: crate::bulkhead::BulkheadConfig::queue",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead::BulkheadLayer#what-you-will-see]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead::BulkheadLayer#what-you-will-see]: crate::bulkhead::BulkheadLayer#what-you-will-see",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead::SharedPermit]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead::SharedPermit]: crate::bulkhead::SharedPermit",
    doc = "[mainstay::context::Priority]: crate::context::Priority",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/bulkhead.md"))]
pub mod bulkhead {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[examples/gateway.rs]: crate::guide::elsewhere#examples-gateway-rs",
    doc = "[grpc.md]: crate::guide::grpc",
    doc = "[layers.md]: crate::guide::layers",
    cfg_attr(
        not(feature = "cache"),
        doc = "[mainstay::cache]: crate::guide::features"
    ),
    doc = "[mainstay::cache]: crate::cache",
    doc = "[measurements/caching.md]: crate::guide::elsewhere#docs-measurements-caching-md",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/caching.md"))]
pub mod caching {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[README.md]: crate",
    doc = "[any-service.md#six-layers]: crate::guide::any_service#six-layers",
    doc = "[any-service.md#the-order]: crate::guide::any_service#the-order",
    doc = "[any-service.md#with-towers-layers]: crate::guide::any_service#with-towers-layers",
    doc = "[balancing.md#clients-with-rare-bursts]: crate::guide::balancing#clients-with-rare-bursts",
    doc = "[batch-mode.md#the-settings]: crate::guide::batch_mode#the-settings",
    doc = "[breaker.md#a-first-call-that-always-fails]: crate::guide::breaker#a-first-call-that-always-fails",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[caching.md]: crate::guide::caching",
    doc = "[caching.md#any-request-and-any-result]: crate::guide::caching#any-request-and-any-result",
    doc = "[caching.md#gateways]: crate::guide::caching#gateways",
    doc = "[clients.md#reqwest]: crate::guide::clients#reqwest",
    doc = "[consumers.md#a-rabbitmq-consumer]: crate::guide::consumers#a-rabbitmq-consumer",
    doc = "[consumers.md#an-existing-queue]: crate::guide::consumers#an-existing-queue",
    doc = "[consumers.md#the-rules]: crate::guide::consumers#the-rules",
    doc = "[coordination.md#a-quorum-of-your-own-nodes]: crate::guide::coordination#a-quorum-of-your-own-nodes",
    doc = "[coordination.md#how-it-works]: crate::guide::coordination#how-it-works",
    doc = "[dashboard.json]: crate::guide::elsewhere#docs-dashboard-json",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[databases.md#the-rules]: crate::guide::databases#the-rules",
    doc = "[databases.md#with-deadpool-postgres]: crate::guide::databases#with-deadpool-postgres",
    doc = "[degradation.md#a-fallback]: crate::guide::degradation#a-fallback",
    doc = "[degradation.md#a-second-service]: crate::guide::degradation#a-second-service",
    cfg_attr(
        docsrs,
        doc = "[etcd/README.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/index.html"
    ),
    doc = "[etcd/README.md]: crate::guide::elsewhere#stores-etcd-readme-md",
    cfg_attr(
        docsrs,
        doc = "[etcd/README.md#fenced-writes]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/index.html#fenced-writes"
    ),
    doc = "[etcd/README.md#fenced-writes]: crate::guide::elsewhere#stores-etcd-readme-md",
    doc = "[examples/consumer/README.md]: crate::guide::elsewhere#examples-consumer-readme-md",
    doc = "[examples/gateway.rs]: crate::guide::elsewhere#examples-gateway-rs",
    doc = "[examples/grpc/src/server.rs]: crate::guide::elsewhere#examples-grpc-src-server-rs",
    doc = "[examples/leader_folder.rs]: crate::guide::elsewhere#examples-leader_folder-rs",
    doc = "[examples/orders/README.md]: crate::guide::elsewhere#examples-orders-readme-md",
    doc = "[features.md#one-copy-of-metrics]: crate::guide::features#one-copy-of-metrics",
    doc = "[first-steps.md#in-an-existing-app]: crate::guide::first_steps#in-an-existing-app",
    doc = "[first-steps.md#the-server]: crate::guide::first_steps#the-server",
    doc = "[first-steps.md#the-three-rules]: crate::guide::first_steps#the-three-rules",
    doc = "[grpc.md#a-client]: crate::guide::grpc#a-client",
    doc = "[grpc.md#reads-and-writes]: crate::guide::grpc#reads-and-writes",
    doc = "[grpc.md#retrying-longer-request-streams]: crate::guide::grpc#retrying-longer-request-streams",
    doc = "[grpc.md#time-limits]: crate::guide::grpc#time-limits",
    doc = "[grpc.md#your-own-codes]: crate::guide::grpc#your-own-codes",
    doc = "[grpc.md#your-own-codes-for-rejections]: crate::guide::grpc#your-own-codes-for-rejections",
    doc = "[idempotency.md#a-handler-that-calls-another-service]: crate::guide::idempotency#a-handler-that-calls-another-service",
    doc = "[idempotency.md#a-reused-key]: crate::guide::idempotency#a-reused-key",
    doc = "[idempotency.md#limits-of-idempotency-keys]: crate::guide::idempotency#limits-of-idempotency-keys",
    doc = "[idempotency.md#rate-limits-and-bulkheads]: crate::guide::idempotency#rate-limits-and-bulkheads",
    doc = "[idempotency.md#your-other-middleware]: crate::guide::idempotency#your-other-middleware",
    cfg_attr(
        docsrs,
        doc = "[kubernetes/README.md]: https://docs.rs/mainstay-kubernetes/latest/mainstay_kubernetes/index.html"
    ),
    doc = "[kubernetes/README.md]: crate::guide::elsewhere#stores-kubernetes-readme-md",
    doc = "[layers.md]: crate::guide::layers",
    doc = "[limits.md#try-a-limit-before-you-enforce-it]: crate::guide::limits#try-a-limit-before-you-enforce-it",
    cfg_attr(
        not(feature = "chaos"),
        doc = "[mainstay::chaos]: crate::guide::features"
    ),
    doc = "[mainstay::chaos]: crate::chaos",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination::QuorumLease]: crate::guide::features"
    ),
    doc = "[mainstay::coordination::QuorumLease]: crate::coordination::QuorumLease",
    cfg_attr(
        not(feature = "switch"),
        doc = "[mainstay::switch]: crate::guide::features"
    ),
    doc = "[mainstay::switch]: crate::switch",
    doc = "[migrating.md]: crate::guide::migrating",
    doc = "[operations.md#after-an-outage]: crate::guide::operations#after-an-outage",
    doc = "[operations.md#from-a-symptom-to-its-cause]: crate::guide::operations#from-a-symptom-to-its-cause",
    doc = "[operations.md#logs]: crate::guide::operations#logs",
    doc = "[operations.md#metrics]: crate::guide::operations#metrics",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html"
    ),
    doc = "[postgres/README.md]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#a-job-on-one-replica]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#a-job-on-one-replica"
    ),
    doc = "[postgres/README.md#a-job-on-one-replica]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#production-set-up]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#production-set-up"
    ),
    doc = "[postgres/README.md#production-set-up]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#tenants]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#tenants"
    ),
    doc = "[postgres/README.md#tenants]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/operations.md#logical-replication]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/operations/index.html#logical-replication"
    ),
    doc = "[postgres/operations.md#logical-replication]: crate::guide::elsewhere#stores-postgres-docs-operations-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/outbox.md#guarantees]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/outbox/index.html#guarantees"
    ),
    doc = "[postgres/outbox.md#guarantees]: crate::guide::elsewhere#stores-postgres-docs-outbox-md",
    doc = "[recipes.md#a-new-token-after-a-401]: crate::guide::recipes#a-new-token-after-a-401",
    doc = "[recipes.md#a-wait-from-an-error]: crate::guide::recipes#a-wait-from-an-error",
    doc = "[recipes.md#no-retry-for-one-request]: crate::guide::recipes#no-retry-for-one-request",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html"
    ),
    doc = "[redis/README.md]: crate::guide::elsewhere#stores-redis-readme-md",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md#a-cluster]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html#a-cluster"
    ),
    doc = "[redis/README.md#a-cluster]: crate::guide::elsewhere#stores-redis-readme-md",
    doc = "[retry.md#do-not-retry-timeouts]: crate::guide::retry#do-not-retry-timeouts",
    doc = "[retry.md#retry-a-write]: crate::guide::retry#retry-a-write",
    cfg_attr(
        docsrs,
        doc = "[saga/README.md]: https://docs.rs/mainstay-saga/latest/mainstay_saga/index.html"
    ),
    doc = "[saga/README.md]: crate::guide::elsewhere#crates-saga-readme-md",
    cfg_attr(
        docsrs,
        doc = "[saga/README.md#participants]: https://docs.rs/mainstay-saga/latest/mainstay_saga/index.html#participants"
    ),
    doc = "[saga/README.md#participants]: crate::guide::elsewhere#crates-saga-readme-md",
    doc = "[scheduled-jobs.md]: crate::guide::scheduled_jobs",
    doc = "[sdks.md]: crate::guide::sdks",
    doc = "[servers.md#behind-a-proxy]: crate::guide::servers#behind-a-proxy",
    doc = "[servers.md#single-layers]: crate::guide::servers#single-layers",
    doc = "[servers.md#your-own-error-responses]: crate::guide::servers#your-own-error-responses",
    doc = "[stability.md]: crate::guide::stability",
    doc = "[stacks.toml]: crate::guide::stack_settings",
    doc = "[status.md]: crate::guide::status",
    doc = "[tracing.md]: crate::guide::tracing",
    doc = "[tracing.md#how-do-i]: crate::guide::tracing#how-do-i",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../CHANGELOG.md"))]
pub mod changelog {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md]: crate::guide::any_service",
    doc = "[balancing.md]: crate::guide::balancing",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[breaker.md]: crate::guide::breaker",
    doc = "[breaker.md#how-do-i]: crate::guide::breaker#how-do-i",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[caching.md]: crate::guide::caching",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[degradation.md]: crate::guide::degradation",
    doc = "[errors.md]: crate::guide::errors",
    doc = "[errors.md#return-an-error]: crate::guide::errors#return-an-error",
    doc = "[first-steps.md#an-async-function]: crate::guide::first_steps#an-async-function",
    doc = "[grpc.md]: crate::guide::grpc",
    doc = "[limits.md]: crate::guide::limits",
    cfg_attr(
        not(feature = "grpc"),
        doc = "[mainstay::grpc]: crate::guide::features"
    ),
    doc = "[mainstay::grpc]: crate::grpc",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http#a-clients-stack]: crate::guide::features"
    ),
    doc = "[mainstay::http#a-clients-stack]: crate::http#a-clients-stack",
    cfg_attr(
        not(feature = "stack"),
        doc = "[mainstay::stack#defaults]: crate::guide::features"
    ),
    doc = "[mainstay::stack#defaults]: crate::stack#defaults",
    cfg_attr(
        not(feature = "stack"),
        doc = "[mainstay::stack::SendWith]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "reqwest"),
        doc = "[mainstay::stack::SendWith]: crate::guide::features"
    ),
    doc = "[mainstay::stack::SendWith]: crate::stack::SendWith",
    doc = "[migrating.md]: crate::guide::migrating",
    doc = "[migrating.md#a-hand-written-retry-loop]: crate::guide::migrating#a-hand-written-retry-loop",
    doc = "[migrating.md#reqwest-retry]: crate::guide::migrating#reqwest-retry",
    doc = "[recipes.md#reqwest-012]: crate::guide::recipes#reqwest-012",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[retry.md#a-key-from-a-caller]: crate::guide::retry#a-key-from-a-caller",
    doc = "[retry.md#choose-the-errors]: crate::guide::retry#choose-the-errors",
    doc = "[retry.md#retry-a-write]: crate::guide::retry#retry-a-write",
    doc = "[sdks.md]: crate::guide::sdks",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = "[timeout.md#how-do-i]: crate::guide::timeout#how-do-i",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/clients.md"))]
pub mod clients {}

// `e2e/consumers` runs the code of this page.
#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#a-function-with-a-key]: crate::guide::any_service#a-function-with-a-key",
    doc = "[examples/consumer/README.md]: crate::guide::elsewhere#examples-consumer-readme-md",
    doc = ""
)]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/consumers.md"))]
pub mod consumers {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    cfg_attr(
        docsrs,
        doc = "[etcd/README.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/index.html"
    ),
    doc = "[etcd/README.md]: crate::guide::elsewhere#stores-etcd-readme-md",
    doc = "[examples/leader_peers.rs]: crate::guide::elsewhere#examples-leader_peers-rs",
    doc = "[first-steps.md#a-leader-lock]: crate::guide::first_steps#a-leader-lock",
    cfg_attr(
        docsrs,
        doc = "[kubernetes/README.md]: https://docs.rs/mainstay-kubernetes/latest/mainstay_kubernetes/index.html"
    ),
    doc = "[kubernetes/README.md]: crate::guide::elsewhere#stores-kubernetes-readme-md",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination]: crate::guide::features"
    ),
    doc = "[mainstay::coordination]: crate::coordination",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination#assumptions]: crate::guide::features"
    ),
    doc = "[mainstay::coordination#assumptions]: crate::coordination#assumptions",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination#effects-of-failures]: crate::guide::features"
    ),
    doc = "[mainstay::coordination#effects-of-failures]: crate::coordination#effects-of-failures",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination#guarantees]: crate::guide::features"
    ),
    doc = "[mainstay::coordination#guarantees]: crate::coordination#guarantees",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination#how-to-choose-the-times]: crate::guide::features"
    ),
    doc = "[mainstay::coordination#how-to-choose-the-times]: crate::coordination#how-to-choose-the-times",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination::LeaderLayer#a-route-for-the-leader]: crate::guide::features"
    ),
    doc = "[mainstay::coordination::LeaderLayer#a-route-for-the-leader]: crate::coordination::LeaderLayer#a-route-for-the-leader",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination::LocalNode]: crate::guide::features"
    ),
    doc = "[mainstay::coordination::LocalNode]: crate::coordination::LocalNode",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination::LocalNode::quorum]: crate::guide::features"
    ),
    doc = "[mainstay::coordination::LocalNode::quorum]: crate::coordination::LocalNode::quorum",
    cfg_attr(
        not(feature = "shutdown"),
        doc = "[mainstay::shutdown::Shutdown::leader]: crate::guide::features"
    ),
    doc = "[mainstay::shutdown::Shutdown::leader]: crate::shutdown::Shutdown::leader",
    doc = "[measurements/figures.md#lease-the-time-without-a-leader]: crate::guide::elsewhere#docs-measurements-figures-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#a-job-on-one-replica]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#a-job-on-one-replica"
    ),
    doc = "[postgres/README.md#a-job-on-one-replica]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md#leader-locks]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html#leader-locks"
    ),
    doc = "[redis/README.md#leader-locks]: crate::guide::elsewhere#stores-redis-readme-md",
    doc = "[scheduled-jobs.md]: crate::guide::scheduled_jobs",
    doc = "[status.md#shutdown]: crate::guide::status#shutdown",
    doc = "[testing.md#a-leader-lock]: crate::guide::testing#a-leader-lock",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/coordination.md"))]
pub mod coordination {}

// The package `stores/examples` runs the code of this page.
#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[measurements/databases.md]: crate::guide::elsewhere#docs-measurements-databases-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#production-set-up]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#production-set-up"
    ),
    doc = "[postgres/README.md#production-set-up]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#with-pgbouncer]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#with-pgbouncer"
    ),
    doc = "[postgres/README.md#with-pgbouncer]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/operations.md#sqlx-08]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/operations/index.html#sqlx-08"
    ),
    doc = "[postgres/operations.md#sqlx-08]: crate::guide::elsewhere#stores-postgres-docs-operations-md",
    doc = ""
)]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/databases.md"))]
pub mod databases {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[balancing.md]: crate::guide::balancing",
    doc = "[caching.md]: crate::guide::caching",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[errors.md]: crate::guide::errors",
    cfg_attr(
        not(feature = "chaos"),
        doc = "[mainstay::chaos]: crate::guide::features"
    ),
    doc = "[mainstay::chaos]: crate::chaos",
    cfg_attr(
        not(feature = "fallback"),
        doc = "[mainstay::fallback]: crate::guide::features"
    ),
    doc = "[mainstay::fallback]: crate::fallback",
    cfg_attr(
        not(feature = "switch"),
        doc = "[mainstay::switch]: crate::guide::features"
    ),
    doc = "[mainstay::switch]: crate::switch",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    doc = "[retry.md#choose-the-errors]: crate::guide::retry#choose-the-errors",
    doc = "[status.md]: crate::guide::status",
    doc = "[testing.md#injected-faults]: crate::guide::testing#injected-faults",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/degradation.md"))]
pub mod degradation {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[degradation.md#a-fallback]: crate::guide::degradation#a-fallback",
    doc = "[grpc.md#errors]: crate::guide::grpc#errors",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[idempotency.md#responses]: crate::guide::idempotency#responses",
    doc = "[mainstay::error::Kind]: crate::error::Kind",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry#causes]: crate::guide::features"
    ),
    doc = "[mainstay::retry#causes]: crate::retry#causes",
    doc = "[migrating.md#a-hand-written-retry-loop]: crate::guide::migrating#a-hand-written-retry-loop",
    doc = "[operations.md#logs]: crate::guide::operations#logs",
    doc = "[retry.md#a-stack-inside-another-stack]: crate::guide::retry#a-stack-inside-another-stack",
    doc = "[retry.md#how-do-i]: crate::guide::retry#how-do-i",
    doc = "[troubleshooting.md]: crate::guide::troubleshooting",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/errors.md"))]
pub mod errors {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[README.md#compose-the-layers]: crate#compose-the-layers",
    doc = "[any-service.md]: crate::guide::any_service",
    doc = "[caching.md]: crate::guide::caching",
    doc = "[coordination.md]: crate::guide::coordination",
    doc = "[docs/README.md#companion-crates]: crate::guide#companion-crates",
    cfg_attr(
        docsrs,
        doc = "[etcd/settings.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/struct.SettingsWatch.html"
    ),
    doc = "[etcd/settings.md]: crate::guide::elsewhere#stores-etcd-docs-settings-md",
    doc = "[grpc.md]: crate::guide::grpc",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[layers.md]: crate::guide::layers",
    doc = "[mainstay]: crate",
    doc = "[operations.md#logs]: crate::guide::operations#logs",
    doc = "[operations.md#metrics]: crate::guide::operations#metrics",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    cfg_attr(
        docsrs,
        doc = "[postgres/drivers.md#sqlx]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/struct.Call.html#sqlx"
    ),
    doc = "[postgres/drivers.md#sqlx]: crate::guide::elsewhere#stores-postgres-docs-drivers-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/register.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/register/index.html"
    ),
    doc = "[postgres/register.md]: crate::guide::elsewhere#stores-postgres-docs-register-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/sagas.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/saga/index.html"
    ),
    doc = "[postgres/sagas.md]: crate::guide::elsewhere#stores-postgres-docs-sagas-md",
    doc = "[stability.md#pin-a-commit]: crate::guide::stability#pin-a-commit",
    doc = "[status.md]: crate::guide::status",
    doc = "[testing.md#injected-faults]: crate::guide::testing#injected-faults",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/features.md"))]
pub mod features {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[README.md]: crate",
    doc = "[README.md#a-reqwest-client]: crate#a-reqwest-client",
    doc = "[any-service.md#a-function-with-a-key]: crate::guide::any_service#a-function-with-a-key",
    doc = "[batch-mode.md#the-settings]: crate::guide::batch_mode#the-settings",
    doc = "[breaker.md#a-timeout-of-your-own]: crate::guide::breaker#a-timeout-of-your-own",
    doc = "[breaker.md#how-do-i]: crate::guide::breaker#how-do-i",
    doc = "[bulkhead.md#how-do-i]: crate::guide::bulkhead#how-do-i",
    doc = "[clients.md#several-services]: crate::guide::clients#several-services",
    doc = "[consumers.md]: crate::guide::consumers",
    doc = "[coordination.md#a-quorum-of-your-own-nodes]: crate::guide::coordination#a-quorum-of-your-own-nodes",
    doc = "[coordination.md#how-do-i]: crate::guide::coordination#how-do-i",
    doc = "[coordination.md#how-it-works]: crate::guide::coordination#how-it-works",
    doc = "[coordination.md#in-one-process]: crate::guide::coordination#in-one-process",
    doc = "[coordination.md#what-not-to-do]: crate::guide::coordination#what-not-to-do",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[docs/README.md]: crate::guide",
    doc = "[docs/README.md#companion-crates]: crate::guide#companion-crates",
    doc = "[errors.md#return-an-error]: crate::guide::errors#return-an-error",
    doc = "[grpc.md]: crate::guide::grpc",
    doc = "[grpc.md#single-layers]: crate::guide::grpc#single-layers",
    doc = "[grpc.md#users-roles-and-idempotency-keys]: crate::guide::grpc#users-roles-and-idempotency-keys",
    doc = "[idempotency.md#a-check-of-roles]: crate::guide::idempotency#a-check-of-roles",
    doc = "[idempotency.md#a-handler-that-calls-another-service]: crate::guide::idempotency#a-handler-that-calls-another-service",
    doc = "[idempotency.md#how-do-i]: crate::guide::idempotency#how-do-i",
    doc = "[idempotency.md#how-it-works]: crate::guide::idempotency#how-it-works",
    doc = "[idempotency.md#limits-of-idempotency-keys]: crate::guide::idempotency#limits-of-idempotency-keys",
    doc = "[idempotency.md#responses]: crate::guide::idempotency#responses",
    doc = "[idempotency.md#the-size-of-the-memory-store]: crate::guide::idempotency#the-size-of-the-memory-store",
    doc = "[idempotency.md#with-axum]: crate::guide::idempotency#with-axum",
    doc = "[idempotency.md#your-other-middleware]: crate::guide::idempotency#your-other-middleware",
    doc = "[limits.md]: crate::guide::limits",
    cfg_attr(
        not(feature = "shutdown"),
        doc = "[mainstay::shutdown::Shutdown::leader]: crate::guide::features"
    ),
    doc = "[mainstay::shutdown::Shutdown::leader]: crate::shutdown::Shutdown::leader",
    doc = "[operations.md#from-a-symptom-to-its-cause]: crate::guide::operations#from-a-symptom-to-its-cause",
    doc = "[operations.md#logs]: crate::guide::operations#logs",
    doc = "[operations.md#warnings-about-the-set-up]: crate::guide::operations#warnings-about-the-set-up",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#production-set-up]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#production-set-up"
    ),
    doc = "[postgres/README.md#production-set-up]: crate::guide::elsewhere#stores-postgres-readme-md",
    doc = "[recipes.md#a-timeout-for-one-route]: crate::guide::recipes#a-timeout-for-one-route",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html"
    ),
    doc = "[redis/README.md]: crate::guide::elsewhere#stores-redis-readme-md",
    doc = "[retry.md#how-do-i]: crate::guide::retry#how-do-i",
    doc = "[retry.md#retry-a-write]: crate::guide::retry#retry-a-write",
    doc = "[scheduled-jobs.md]: crate::guide::scheduled_jobs",
    doc = "[sdks.md]: crate::guide::sdks",
    doc = "[servers.md#all-six-layers]: crate::guide::servers#all-six-layers",
    doc = "[servers.md#behind-a-proxy]: crate::guide::servers#behind-a-proxy",
    doc = "[servers.md#overload]: crate::guide::servers#overload",
    doc = "[servers.md#single-layers]: crate::guide::servers#single-layers",
    doc = "[servers.md#the-order]: crate::guide::servers#the-order",
    doc = "[status.md#shutdown]: crate::guide::status#shutdown",
    doc = "[status.md#your-own-shutdown]: crate::guide::status#your-own-shutdown",
    doc = "[testing.md#a-leader-lock]: crate::guide::testing#a-leader-lock",
    doc = "[tracing.md]: crate::guide::tracing",
    doc = "[tracing.md#background-jobs]: crate::guide::tracing#background-jobs",
    doc = "[tracing.md#how-do-i]: crate::guide::tracing#how-do-i",
    doc = "[tracing.md#when-to-use-it]: crate::guide::tracing#when-to-use-it",
    doc = "[tracing.md#with-tonic]: crate::guide::tracing#with-tonic",
    doc = "[troubleshooting.md]: crate::guide::troubleshooting",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/first-steps.md"))]
pub mod first_steps {}

// The package `e2e/frameworks` runs the code of this page.
#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[clients.md#uploads-and-downloads]: crate::guide::clients#uploads-and-downloads",
    doc = "[idempotency.md#when-to-use-it]: crate::guide::idempotency#when-to-use-it",
    doc = ""
)]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/frameworks.md"))]
pub mod frameworks {}

#[cfg_attr(doc, doc = include_str!("../docs/functions.md"))]
pub mod functions {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[breaker.md]: crate::guide::breaker",
    doc = "[degradation.md]: crate::guide::degradation",
    doc = "[errors.md]: crate::guide::errors",
    doc = "[examples/grpc/README.md]: crate::guide::elsewhere#examples-grpc-readme-md",
    doc = "[examples/grpc/src/server.rs]: crate::guide::elsewhere#examples-grpc-src-server-rs",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[idempotency.md#the-size-of-the-memory-store]: crate::guide::idempotency#the-size-of-the-memory-store",
    doc = "[idempotency.md#your-other-middleware]: crate::guide::idempotency#your-other-middleware",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker#idempotency-keys]: crate::guide::features"
    ),
    doc = "[mainstay::breaker#idempotency-keys]: crate::breaker#idempotency-keys",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead::BulkheadConfig::queue]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead::BulkheadConfig::queue]: crate::bulkhead::BulkheadConfig::queue",
    cfg_attr(
        not(feature = "grpc"),
        doc = "[mainstay::grpc::ByCode]: crate::guide::features"
    ),
    doc = "[mainstay::grpc::ByCode]: crate::grpc::ByCode",
    cfg_attr(
        not(feature = "grpc"),
        doc = "[mainstay::grpc::RespondLayer]: crate::guide::features"
    ),
    doc = "[mainstay::grpc::RespondLayer]: crate::grpc::RespondLayer",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http::KeyHeader#when-two-requests-are-the-same]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::http::KeyHeader#when-two-requests-are-the-same]: crate::guide::features"
    ),
    doc = "[mainstay::http::KeyHeader#when-two-requests-are-the-same]: crate::http::KeyHeader#when-two-requests-are-the-same",
    cfg_attr(
        not(feature = "timeout"),
        doc = "[mainstay::timeout#a-stalled-tonic-channel]: crate::guide::features"
    ),
    doc = "[mainstay::timeout#a-stalled-tonic-channel]: crate::timeout#a-stalled-tonic-channel",
    doc = "[operations.md#metrics]: crate::guide::operations#metrics",
    doc = "[testing.md#injected-faults]: crate::guide::testing#injected-faults",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = "[timeout.md#how-do-i]: crate::guide::timeout#how-do-i",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/grpc.md"))]
pub mod grpc {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#a-function-with-a-key]: crate::guide::any_service#a-function-with-a-key",
    doc = "[any-service.md#duplicates]: crate::guide::any_service#duplicates",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[consumers.md]: crate::guide::consumers",
    doc = "[errors.md#was-the-service-down]: crate::guide::errors#was-the-service-down",
    doc = "[first-steps.md#the-client]: crate::guide::first_steps#the-client",
    doc = "[first-steps.md#the-server]: crate::guide::first_steps#the-server",
    doc = "[first-steps.md#the-three-rules]: crate::guide::first_steps#the-three-rules",
    doc = "[grpc.md]: crate::guide::grpc",
    doc = "[grpc.md#a-client]: crate::guide::grpc#a-client",
    doc = "[grpc.md#a-server]: crate::guide::grpc#a-server",
    doc = "[grpc.md#reads-and-writes]: crate::guide::grpc#reads-and-writes",
    doc = "[grpc.md#users-roles-and-idempotency-keys]: crate::guide::grpc#users-roles-and-idempotency-keys",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http::KeyHeader#when-two-requests-are-the-same]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::http::KeyHeader#when-two-requests-are-the-same]: crate::guide::features"
    ),
    doc = "[mainstay::http::KeyHeader#when-two-requests-are-the-same]: crate::http::KeyHeader#when-two-requests-are-the-same",
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::idempotency]: crate::guide::features"
    ),
    doc = "[mainstay::idempotency]: crate::idempotency",
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::idempotency#http-responses]: crate::guide::features"
    ),
    doc = "[mainstay::idempotency#http-responses]: crate::idempotency#http-responses",
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::idempotency#rate-limits-and-bulkheads]: crate::guide::features"
    ),
    doc = "[mainstay::idempotency#rate-limits-and-bulkheads]: crate::idempotency#rate-limits-and-bulkheads",
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::idempotency#when-the-store-is-slow-or-down]: crate::guide::features"
    ),
    doc = "[mainstay::idempotency#when-the-store-is-slow-or-down]: crate::idempotency#when-the-store-is-slow-or-down",
    cfg_attr(
        not(feature = "idempotency"),
        doc = "[mainstay::idempotency::MemoryStore#how-large]: crate::guide::features"
    ),
    doc = "[mainstay::idempotency::MemoryStore#how-large]: crate::idempotency::MemoryStore#how-large",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html"
    ),
    doc = "[postgres/README.md]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#production-set-up]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#production-set-up"
    ),
    doc = "[postgres/README.md#production-set-up]: crate::guide::elsewhere#stores-postgres-readme-md",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html"
    ),
    doc = "[redis/README.md]: crate::guide::elsewhere#stores-redis-readme-md",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[servers.md#overload]: crate::guide::servers#overload",
    doc = "[servers.md#your-own-error-responses]: crate::guide::servers#your-own-error-responses",
    doc = "[status.md#shutdown]: crate::guide::status#shutdown",
    doc = "[timeout.md#how-it-works]: crate::guide::timeout#how-it-works",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/idempotency.md"))]
pub mod idempotency {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[CONTRIBUTING.md#add-a-layer]: crate::guide::elsewhere#contributing-md",
    doc = "[any-service.md]: crate::guide::any_service",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[errors.md]: crate::guide::errors",
    cfg_attr(
        not(feature = "test-util"),
        doc = "[mainstay::test_util]: crate::guide::features"
    ),
    doc = "[mainstay::test_util]: crate::test_util",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    doc = "[servers.md]: crate::guide::servers",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/layers.md"))]
pub mod layers {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[bulkhead.md#defaults]: crate::guide::bulkhead#defaults",
    doc = "[clients.md]: crate::guide::clients",
    cfg_attr(
        not(feature = "hedge"),
        doc = "[mainstay::hedge]: crate::guide::features"
    ),
    doc = "[mainstay::hedge]: crate::hedge",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http::QuotaFields]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "quota"),
        doc = "[mainstay::http::QuotaFields]: crate::guide::features"
    ),
    doc = "[mainstay::http::QuotaFields]: crate::http::QuotaFields",
    cfg_attr(
        not(feature = "quota"),
        doc = "[mainstay::quota]: crate::guide::features"
    ),
    doc = "[mainstay::quota]: crate::quota",
    cfg_attr(
        not(feature = "rate"),
        doc = "[mainstay::rate]: crate::guide::features"
    ),
    doc = "[mainstay::rate]: crate::rate",
    cfg_attr(
        not(feature = "rate"),
        doc = "[mainstay::rate#a-limit-for-several-processes]: crate::guide::features"
    ),
    doc = "[mainstay::rate#a-limit-for-several-processes]: crate::rate#a-limit-for-several-processes",
    cfg_attr(
        not(feature = "throttle"),
        doc = "[mainstay::throttle]: crate::guide::features"
    ),
    doc = "[mainstay::throttle]: crate::throttle",
    doc = "[measurements/figures.md#limits-and-hedges]: crate::guide::elsewhere#docs-measurements-figures-md",
    doc = "[operations.md]: crate::guide::operations",
    doc = "[servers.md]: crate::guide::servers",
    doc = "[servers.md#single-layers]: crate::guide::servers#single-layers",
    doc = "[servers.md#the-order]: crate::guide::servers#the-order",
    doc = "[status.md#the-page]: crate::guide::status#the-page",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/limits.md"))]
pub mod limits {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#retry-only-some-errors]: crate::guide::any_service#retry-only-some-errors",
    doc = "[any-service.md#which-errors-count]: crate::guide::any_service#which-errors-count",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[breaker.md#how-do-i]: crate::guide::breaker#how-do-i",
    doc = "[breaker.md#the-textbook-breaker]: crate::guide::breaker#the-textbook-breaker",
    doc = "[clients.md#reqwest]: crate::guide::clients#reqwest",
    doc = "[clients.md#uploads-and-downloads]: crate::guide::clients#uploads-and-downloads",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[errors.md]: crate::guide::errors",
    doc = "[errors.md#match-a-rejection]: crate::guide::errors#match-a-rejection",
    doc = "[grpc.md#your-own-codes]: crate::guide::grpc#your-own-codes",
    doc = "[limits.md#a-rate-limit-for-each-client]: crate::guide::limits#a-rate-limit-for-each-client",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker#idempotency-keys]: crate::guide::features"
    ),
    doc = "[mainstay::breaker#idempotency-keys]: crate::breaker#idempotency-keys",
    cfg_attr(
        not(feature = "bulkhead"),
        doc = "[mainstay::bulkhead#calls-of-one-key]: crate::guide::features"
    ),
    doc = "[mainstay::bulkhead#calls-of-one-key]: crate::bulkhead#calls-of-one-key",
    doc = "[measurements/figures.md#generated]: crate::guide::elsewhere#docs-measurements-figures-md",
    doc = "[recipes.md#a-custom-classifier]: crate::guide::recipes#a-custom-classifier",
    doc = "[recipes.md#a-wait-from-an-error]: crate::guide::recipes#a-wait-from-an-error",
    doc = "[recipes.md#reqwest-012]: crate::guide::recipes#reqwest-012",
    doc = "[retry.md#choose-the-errors]: crate::guide::retry#choose-the-errors",
    doc = "[retry.md#defaults]: crate::guide::retry#defaults",
    doc = "[retry.md#how-do-i]: crate::guide::retry#how-do-i",
    doc = "[retry.md#how-it-works]: crate::guide::retry#how-it-works",
    doc = "[servers.md#overload]: crate::guide::servers#overload",
    doc = "[servers.md#the-order]: crate::guide::servers#the-order",
    doc = "[troubleshooting.md#a-builder-method-in-an-if]: crate::guide::troubleshooting#a-builder-method-in-an-if",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/migrating.md"))]
pub mod migrating {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[balancing.md#clients-with-rare-bursts]: crate::guide::balancing#clients-with-rare-bursts",
    doc = "[balancing.md#ejections-that-end-without-a-successful-probe]: crate::guide::balancing#ejections-that-end-without-a-successful-probe",
    doc = "[batch-mode.md#the-smallest-code]: crate::guide::batch_mode#the-smallest-code",
    doc = "[breaker.md]: crate::guide::breaker",
    doc = "[breaker.md#a-first-call-that-always-fails]: crate::guide::breaker#a-first-call-that-always-fails",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[coordination.md#how-do-i]: crate::guide::coordination#how-do-i",
    doc = "[coordination.md#what-not-to-do]: crate::guide::coordination#what-not-to-do",
    doc = "[dashboard.json]: crate::guide::elsewhere#docs-dashboard-json",
    cfg_attr(
        docsrs,
        doc = "[etcd/settings.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/struct.SettingsWatch.html"
    ),
    doc = "[etcd/settings.md]: crate::guide::elsewhere#stores-etcd-docs-settings-md",
    doc = "[features.md#if-a-feature-is-missing]: crate::guide::features#if-a-feature-is-missing",
    doc = "[first-steps.md#the-server]: crate::guide::first_steps#the-server",
    doc = "[first-steps.md#the-three-rules]: crate::guide::first_steps#the-three-rules",
    doc = "[idempotency.md#how-do-i]: crate::guide::idempotency#how-do-i",
    doc = "[idempotency.md#the-size-of-the-memory-store]: crate::guide::idempotency#the-size-of-the-memory-store",
    doc = "[limits.md#try-a-limit-before-you-enforce-it]: crate::guide::limits#try-a-limit-before-you-enforce-it",
    doc = "[mainstay::error::Kind]: crate::error::Kind",
    cfg_attr(
        not(feature = "shutdown"),
        doc = "[mainstay::shutdown::Shutdown::leader]: crate::guide::features"
    ),
    doc = "[mainstay::shutdown::Shutdown::leader]: crate::shutdown::Shutdown::leader",
    cfg_attr(
        not(feature = "stack"),
        doc = "[mainstay::stack::Registry::load]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "stack-file"),
        doc = "[mainstay::stack::Registry::load]: crate::guide::features"
    ),
    doc = "[mainstay::stack::Registry::load]: crate::stack::Registry::load",
    cfg_attr(
        not(feature = "stack"),
        doc = "[mainstay::stack::Registry::watch]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "stack-file"),
        doc = "[mainstay::stack::Registry::watch]: crate::guide::features"
    ),
    doc = "[mainstay::stack::Registry::watch]: crate::stack::Registry::watch",
    doc = "[mainstay::telemetry]: crate::telemetry",
    doc = "[mainstay::transport]: crate::transport",
    doc = "[measurements/recovery.md]: crate::guide::elsewhere#docs-measurements-recovery-md",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[retry.md#a-key-from-a-caller]: crate::guide::retry#a-key-from-a-caller",
    doc = "[retry.md#choose-the-errors]: crate::guide::retry#choose-the-errors",
    doc = "[retry.md#how-do-i]: crate::guide::retry#how-do-i",
    doc = "[servers.md]: crate::guide::servers",
    doc = "[servers.md#behind-a-proxy]: crate::guide::servers#behind-a-proxy",
    doc = "[settings.toml]: crate::guide::layer_settings",
    doc = "[stacks.schema.json]: crate::guide::elsewhere#docs-stacks-schema-json",
    doc = "[stacks.toml]: crate::guide::stack_settings",
    doc = "[status.md]: crate::guide::status",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = "[timeout.md#how-it-works]: crate::guide::timeout#how-it-works",
    doc = "[troubleshooting.md#everything-compiles-and-a-503-is-not-retried]: crate::guide::troubleshooting#everything-compiles-and-a-503-is-not-retried",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/operations.md"))]
pub mod operations {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[benchmarks.md]: crate::guide::benchmarks",
    doc = "[stability.md#pin-a-commit]: crate::guide::stability#pin-a-commit",
    doc = "[stability.md#platforms]: crate::guide::stability#platforms",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/releasing.md"))]
pub mod releasing {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#which-errors-count]: crate::guide::any_service#which-errors-count",
    doc = "[any-service.md#with-towers-layers]: crate::guide::any_service#with-towers-layers",
    doc = "[batch-mode.md]: crate::guide::batch_mode",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[clients.md#presets]: crate::guide::clients#presets",
    doc = "[clients.md#redirects]: crate::guide::clients#redirects",
    doc = "[clients.md#reqwest]: crate::guide::clients#reqwest",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[errors.md#has-the-request-run]: crate::guide::errors#has-the-request-run",
    doc = "[errors.md#why-did-it-fail]: crate::guide::errors#why-did-it-fail",
    doc = "[first-steps.md#an-async-function]: crate::guide::first_steps#an-async-function",
    doc = "[grpc.md#reads-and-writes]: crate::guide::grpc#reads-and-writes",
    doc = "[idempotency.md]: crate::guide::idempotency",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http::ByStatus]: crate::guide::features"
    ),
    doc = "[mainstay::http::ByStatus]: crate::http::ByStatus",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry]: crate::guide::features"
    ),
    doc = "[mainstay::retry]: crate::retry",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry#which-requests-are-sent-again]: crate::guide::features"
    ),
    doc = "[mainstay::retry#which-requests-are-sent-again]: crate::retry#which-requests-are-sent-again",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry::Nested]: crate::guide::features"
    ),
    doc = "[mainstay::retry::Nested]: crate::retry::Nested",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry::RetryConfig::retry_timeouts]: crate::guide::features"
    ),
    doc = "[mainstay::retry::RetryConfig::retry_timeouts]: crate::retry::RetryConfig::retry_timeouts",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry::RetryLayer::retry_methods]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::retry::RetryLayer::retry_methods]: crate::guide::features"
    ),
    doc = "[mainstay::retry::RetryLayer::retry_methods]: crate::retry::RetryLayer::retry_methods",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry::RetryLayer::retry_statuses]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::retry::RetryLayer::retry_statuses]: crate::guide::features"
    ),
    doc = "[mainstay::retry::RetryLayer::retry_statuses]: crate::retry::RetryLayer::retry_statuses",
    cfg_attr(
        not(feature = "retry"),
        doc = "[mainstay::retry::RetryLayer::trust_keys]: crate::guide::features"
    ),
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::retry::RetryLayer::trust_keys]: crate::guide::features"
    ),
    doc = "[mainstay::retry::RetryLayer::trust_keys]: crate::retry::RetryLayer::trust_keys",
    doc = "[measurements/figures.md#where-mainstay-loses]: crate::guide::elsewhere#docs-measurements-figures-md",
    doc = "[sdks.md]: crate::guide::sdks",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/retry.md"))]
pub mod retry {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[retry.md]: crate::guide::retry",
    doc = include_str!("guide/storm.svg.txt"),
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/retry-storm.md"))]
pub mod retry_storm {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#a-function-with-a-key]: crate::guide::any_service#a-function-with-a-key",
    doc = "[coordination.md]: crate::guide::coordination",
    doc = "[coordination.md#defaults]: crate::guide::coordination#defaults",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md#a-job-on-one-replica]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html#a-job-on-one-replica"
    ),
    doc = "[postgres/README.md#a-job-on-one-replica]: crate::guide::elsewhere#stores-postgres-readme-md",
    doc = "[status.md#shutdown]: crate::guide::status#shutdown",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/scheduled-jobs.md"))]
pub mod scheduled_jobs {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[CHANGELOG.md]: crate::guide::changelog",
    doc = "[servers.md#behind-a-proxy]: crate::guide::servers#behind-a-proxy",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../SECURITY.md"))]
pub mod security {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#the-order]: crate::guide::any_service#the-order",
    doc = "[bulkhead.md]: crate::guide::bulkhead",
    doc = "[bulkhead.md#how-do-i]: crate::guide::bulkhead#how-do-i",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[examples/six_layers.rs]: crate::guide::elsewhere#examples-six_layers-rs",
    doc = "[first-steps.md#in-an-existing-app]: crate::guide::first_steps#in-an-existing-app",
    doc = "[first-steps.md#the-server]: crate::guide::first_steps#the-server",
    doc = "[first-steps.md#the-three-rules]: crate::guide::first_steps#the-three-rules",
    doc = "[grpc.md#a-server]: crate::guide::grpc#a-server",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[idempotency.md#with-axum]: crate::guide::idempotency#with-axum",
    doc = "[limits.md#a-rate-limit-for-each-client]: crate::guide::limits#a-rate-limit-for-each-client",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http::DrainBodyLayer]: crate::guide::features"
    ),
    doc = "[mainstay::http::DrainBodyLayer]: crate::http::DrainBodyLayer",
    cfg_attr(
        not(feature = "http"),
        doc = "[mainstay::http::RespondLayer]: crate::guide::features"
    ),
    doc = "[mainstay::http::RespondLayer]: crate::http::RespondLayer",
    doc = "[migrating.md#towers-layers-in-axum]: crate::guide::migrating#towers-layers-in-axum",
    doc = "[retry.md#a-key-from-a-caller]: crate::guide::retry#a-key-from-a-caller",
    doc = "[retry.md#a-stack-inside-another-stack]: crate::guide::retry#a-stack-inside-another-stack",
    doc = "[status.md]: crate::guide::status",
    doc = "[status.md#websockets-and-spawned-tasks]: crate::guide::status#websockets-and-spawned-tasks",
    doc = "[timeout.md]: crate::guide::timeout",
    doc = "[tracing.md]: crate::guide::tracing",
    doc = "[troubleshooting.md#with-from_fn]: crate::guide::troubleshooting#with-from_fn",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/servers.md"))]
pub mod servers {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[CHANGELOG.md]: crate::guide::changelog",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/stability.md"))]
pub mod stability {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[clients.md]: crate::guide::clients",
    doc = "[coordination.md]: crate::guide::coordination",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[limits.md#try-a-limit-before-you-enforce-it]: crate::guide::limits#try-a-limit-before-you-enforce-it",
    cfg_attr(not(feature = "shutdown"), doc = "[mainstay::shutdown]: crate::guide::features"),
    doc = "[mainstay::shutdown]: crate::shutdown",
    cfg_attr(not(feature = "status"), doc = "[mainstay::status]: crate::guide::features"),
    doc = "[mainstay::status]: crate::status",
    doc = "[measurements/server.md#rolling-deployments]: crate::guide::elsewhere#docs-measurements-server-md",
    doc = "[operations.md#metrics]: crate::guide::operations#metrics",
    doc = "[servers.md]: crate::guide::servers",
    doc = include_str!("guide/status.png.txt"),
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/status.md"))]
pub mod status {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[grpc.md#a-test]: crate::guide::grpc#a-test",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker::Rule#outages]: crate::guide::features"
    ),
    doc = "[mainstay::breaker::Rule#outages]: crate::breaker::Rule#outages",
    cfg_attr(
        not(feature = "chaos"),
        doc = "[mainstay::chaos]: crate::guide::features"
    ),
    doc = "[mainstay::chaos]: crate::chaos",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination::LocalNode]: crate::guide::features"
    ),
    doc = "[mainstay::coordination::LocalNode]: crate::coordination::LocalNode",
    cfg_attr(
        not(feature = "coordination"),
        doc = "[mainstay::coordination::QuorumLease#a-test-that-takes-the-majority-down]: crate::guide::features"
    ),
    doc = "[mainstay::coordination::QuorumLease#a-test-that-takes-the-majority-down]: crate::coordination::QuorumLease#a-test-that-takes-the-majority-down",
    doc = "[operations.md#settings-from-a-file]: crate::guide::operations#settings-from-a-file",
    doc = "[operations.md#wrong-names]: crate::guide::operations#wrong-names",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/testing.md"))]
pub mod testing {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[clients.md#presets]: crate::guide::clients#presets",
    doc = "[databases.md]: crate::guide::databases",
    doc = "[errors.md#has-the-request-run]: crate::guide::errors#has-the-request-run",
    doc = "[grpc.md#time-limits]: crate::guide::grpc#time-limits",
    doc = "[idempotency.md]: crate::guide::idempotency",
    cfg_attr(
        not(feature = "deadline"),
        doc = "[mainstay::deadline]: crate::guide::features"
    ),
    doc = "[mainstay::deadline]: crate::deadline",
    cfg_attr(
        not(feature = "timeout"),
        doc = "[mainstay::timeout]: crate::guide::features"
    ),
    doc = "[mainstay::timeout]: crate::timeout",
    doc = "[retry.md]: crate::guide::retry",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/timeout.md"))]
pub mod timeout {}

// mainstay-opentelemetry runs the code of this page.
#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[first-steps.md#trace-context]: crate::guide::first_steps#trace-context",
    doc = "[idempotency.md]: crate::guide::idempotency",
    doc = "[mainstay::context::Carrier]: crate::context::Carrier",
    cfg_attr(
        not(feature = "trace"),
        doc = "[mainstay::trace]: crate::guide::features"
    ),
    doc = "[mainstay::trace]: crate::trace",
    cfg_attr(
        docsrs,
        doc = "[mainstay_opentelemetry]: https://docs.rs/mainstay-opentelemetry/latest/mainstay_opentelemetry/index.html"
    ),
    doc = "[mainstay_opentelemetry]: crate::guide::elsewhere#crates-opentelemetry-readme-md",
    doc = "[status.md#shutdown]: crate::guide::status#shutdown",
    doc = ""
)]
#[cfg_attr(all(doc, not(doctest)), doc = include_str!("../docs/tracing.md"))]
pub mod tracing {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    doc = "[any-service.md#six-layers]: crate::guide::any_service#six-layers",
    doc = "[clients.md#several-services]: crate::guide::clients#several-services",
    doc = "[clients.md#uploads-and-downloads]: crate::guide::clients#uploads-and-downloads",
    doc = "[errors.md#match-a-rejection]: crate::guide::errors#match-a-rejection",
    doc = "[first-steps.md#an-async-function]: crate::guide::first_steps#an-async-function",
    doc = "[first-steps.md#the-three-rules]: crate::guide::first_steps#the-three-rules",
    doc = "[frameworks.md]: crate::guide::frameworks",
    doc = "[frameworks.md#poem]: crate::guide::frameworks#poem",
    doc = "[grpc.md#reads-and-writes]: crate::guide::grpc#reads-and-writes",
    doc = "[grpc.md#single-layers]: crate::guide::grpc#single-layers",
    doc = "[grpc.md#time-limits]: crate::guide::grpc#time-limits",
    doc = "[grpc.md#your-own-codes]: crate::guide::grpc#your-own-codes",
    doc = "[idempotency.md#a-reused-key]: crate::guide::idempotency#a-reused-key",
    doc = "[idempotency.md#the-size-of-the-memory-store]: crate::guide::idempotency#the-size-of-the-memory-store",
    cfg_attr(
        not(feature = "breaker"),
        doc = "[mainstay::breaker#clients-that-stay-locked-out]: crate::guide::features"
    ),
    doc = "[mainstay::breaker#clients-that-stay-locked-out]: crate::breaker#clients-that-stay-locked-out",
    doc = "[migrating.md#choose-what-happens-in-an-outage]: crate::guide::migrating#choose-what-happens-in-an-outage",
    doc = "[migrating.md#towers-layers-in-axum]: crate::guide::migrating#towers-layers-in-axum",
    doc = "[operations.md#from-a-symptom-to-its-cause]: crate::guide::operations#from-a-symptom-to-its-cause",
    doc = "[operations.md#logs]: crate::guide::operations#logs",
    doc = "[recipes.md#a-custom-classifier]: crate::guide::recipes#a-custom-classifier",
    doc = "[recipes.md#reqwest-012]: crate::guide::recipes#reqwest-012",
    doc = "[retry.md]: crate::guide::retry",
    doc = "[retry.md#a-key-from-a-caller]: crate::guide::retry#a-key-from-a-caller",
    doc = "[sdks.md#an-sdk-without-retries]: crate::guide::sdks#an-sdk-without-retries",
    doc = "[servers.md#behind-a-proxy]: crate::guide::servers#behind-a-proxy",
    doc = "[servers.md#single-layers]: crate::guide::servers#single-layers",
    doc = "[servers.md#the-order]: crate::guide::servers#the-order",
    doc = "[servers.md#your-own-error-responses]: crate::guide::servers#your-own-error-responses",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("../docs/troubleshooting.md"))]
pub mod troubleshooting {}

#[doc = "# Every setting of a stack\n```toml"]
#[cfg_attr(doc, doc = include_str!("../docs/stacks.toml"))]
#[doc = "```\n<style>.docblock pre code { white-space: pre-wrap }</style>"]
pub mod stack_settings {}

#[doc = "# Every setting of single layers\n```toml"]
#[cfg_attr(doc, doc = include_str!("../docs/settings.toml"))]
#[doc = "```\n<style>.docblock pre code { white-space: pre-wrap }</style>"]
pub mod layer_settings {}

#[cfg_attr(
    all(doc, not(doctest)),
    doc = "",
    cfg_attr(
        docsrs,
        doc = "[opentelemetry/README.md]: https://docs.rs/mainstay-opentelemetry/latest/mainstay_opentelemetry/index.html"
    ),
    doc = "[opentelemetry/README.md]: ../../../mainstay_opentelemetry/index.html",
    cfg_attr(
        docsrs,
        doc = "[replication/README.md]: https://docs.rs/mainstay-replication/latest/mainstay_replication/index.html"
    ),
    doc = "[replication/README.md]: ../../../mainstay_replication/index.html",
    cfg_attr(
        docsrs,
        doc = "[replication/clocks.md]: https://docs.rs/mainstay-replication/latest/mainstay_replication/clock/index.html"
    ),
    doc = "[replication/clocks.md]: ../../../mainstay_replication/clock/index.html",
    cfg_attr(
        docsrs,
        doc = "[replication/register.md]: https://docs.rs/mainstay-replication/latest/mainstay_replication/struct.Register.html"
    ),
    doc = "[replication/register.md]: ../../../mainstay_replication/struct.Register.html",
    cfg_attr(
        docsrs,
        doc = "[saga/README.md]: https://docs.rs/mainstay-saga/latest/mainstay_saga/index.html"
    ),
    doc = "[saga/README.md]: ../../../mainstay_saga/index.html",
    cfg_attr(
        docsrs,
        doc = "[etcd/README.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/index.html"
    ),
    doc = "[etcd/README.md]: ../../../mainstay_etcd/index.html",
    cfg_attr(
        docsrs,
        doc = "[etcd/settings.md]: https://docs.rs/mainstay-etcd/latest/mainstay_etcd/struct.SettingsWatch.html"
    ),
    doc = "[etcd/settings.md]: ../../../mainstay_etcd/struct.SettingsWatch.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/README.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/index.html"
    ),
    doc = "[postgres/README.md]: ../../../mainstay_postgres/index.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/debezium.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/outbox/debezium/index.html"
    ),
    doc = "[postgres/debezium.md]: ../../../mainstay_postgres/outbox/debezium/index.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/drivers.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/struct.Call.html"
    ),
    doc = "[postgres/drivers.md]: ../../../mainstay_postgres/struct.Call.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/operations.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/operations/index.html"
    ),
    doc = "[postgres/operations.md]: ../../../mainstay_postgres/operations/index.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/outbox.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/outbox/index.html"
    ),
    doc = "[postgres/outbox.md]: ../../../mainstay_postgres/outbox/index.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/register.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/register/index.html"
    ),
    doc = "[postgres/register.md]: ../../../mainstay_postgres/register/index.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/replicas.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/replicas/index.html"
    ),
    doc = "[postgres/replicas.md]: ../../../mainstay_postgres/replicas/index.html",
    cfg_attr(
        docsrs,
        doc = "[postgres/sagas.md]: https://docs.rs/mainstay-postgres/latest/mainstay_postgres/saga/index.html"
    ),
    doc = "[postgres/sagas.md]: ../../../mainstay_postgres/saga/index.html",
    cfg_attr(
        docsrs,
        doc = "[redis/README.md]: https://docs.rs/mainstay-redis/latest/mainstay_redis/index.html"
    ),
    doc = "[redis/README.md]: ../../../mainstay_redis/index.html",
    doc = ""
)]
#[cfg_attr(doc, doc = include_str!("guide/elsewhere.md"))]
pub mod elsewhere {}
