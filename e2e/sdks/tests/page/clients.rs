//! One write with each real SDK, with its default settings or with the page's recipe.

use std::time::Duration;

use async_openai::config::OpenAIConfig;
use async_openai::types::chat::CreateChatCompletionRequest;
use aws_sdk_sqs::config::retry::RetryPartition;
use aws_sdk_sqs::config::timeout::TimeoutConfig;
use aws_sdk_sqs::config::{BehaviorVersion, Credentials, Region};
use mainstay::stack::FunctionStack;
use mainstay_sdks as recipes;
use octocrab::Octocrab;
use octocrab::service::middleware::retry::RetryConfig;
use serde_json::Value;

#[derive(Clone, Copy, Debug)]
pub enum Sdk {
    OpenAi,
    Octocrab,
    Kube,
    Sqs,
}

pub enum Client {
    OpenAi(async_openai::Client<OpenAIConfig>, Option<FunctionStack>),
    Octocrab(Octocrab, Option<FunctionStack>),
    Kube(kube::Client),
    Sqs(aws_sdk_sqs::Client),
}

impl Sdk {
    pub fn default_client(self, url: &str) -> Client {
        match self {
            Self::OpenAi => Client::OpenAi(openai(url), None),
            Self::Octocrab => Client::Octocrab(octocrab(url, None), None),
            Self::Kube => Client::Kube(kube_config(url).try_into().unwrap()),
            Self::Sqs => sqs(url, None),
        }
    }

    pub fn recipe(self, url: &str) -> Client {
        match self {
            Self::OpenAi => Client::OpenAi(openai(url), Some(recipes::openai::stack().unwrap())),
            Self::Octocrab => {
                let stack = recipes::octocrab::stack().unwrap();
                Client::Octocrab(octocrab(url, None), Some(stack))
            }
            Self::Kube => Client::Kube(recipes::kube::cluster(kube_config(url)).unwrap()),
            Self::Sqs => sqs(url, Some(Duration::from_secs(25))),
        }
    }
}

impl Client {
    /// Returns true if the call succeeds.
    pub async fn write(&self) -> bool {
        match self {
            Self::OpenAi(client, stack) => {
                let request = CreateChatCompletionRequest::default();
                match stack {
                    Some(stack) => recipes::openai::chat(stack, client, request).await.is_ok(),
                    None => client.chat().create(request).await.is_ok(),
                }
            }
            Self::Octocrab(client, stack) => {
                let post = || client.post::<_, Value>("/issues", Some("title"));
                match stack {
                    Some(stack) => stack.run_if(recipes::octocrab::is_down, post).await.is_ok(),
                    None => post().await.is_ok(),
                }
            }
            Self::Kube(client) => {
                let request = http::Request::post("/pods").body(b"pod".to_vec()).unwrap();
                client.request_text(request).await.is_ok()
            }
            Self::Sqs(client) => {
                let request = client.send_message().queue_url("orders");
                request.message_body("order").send().await.is_ok()
            }
        }
    }
}

fn openai(url: &str) -> async_openai::Client<OpenAIConfig> {
    let config = OpenAIConfig::new().with_api_base(url).with_api_key("none");
    let transport = reqwest::Client::builder().no_proxy().build().unwrap();
    async_openai::Client::build(transport, config)
}

pub fn octocrab(url: &str, retry: Option<RetryConfig>) -> Octocrab {
    let mut builder = Octocrab::builder().base_uri(url).unwrap();
    if let Some(retry) = retry {
        builder = builder.add_retry_config(retry);
    }
    builder.build().unwrap()
}

pub fn kube_config(url: &str) -> kube::Config {
    let mut config = kube::Config::new(url.parse().unwrap());
    config.proxy_url = None;
    config
}

fn sqs(url: &str, attempt_timeout: Option<Duration>) -> Client {
    let mut config = aws_sdk_sqs::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .endpoint_url(url)
        // Clients would otherwise share one retry budget with those of other tests.
        .retry_partition(RetryPartition::custom("test").build())
        .region(Region::new("local"))
        .credentials_provider(Credentials::new("none", "none", None, None, "test"))
        .http_client(aws_smithy_http_client::Builder::new().build_http());
    if let Some(limit) = attempt_timeout {
        let timeouts = TimeoutConfig::builder().operation_attempt_timeout(limit);
        config = config.timeout_config(timeouts.build());
    }
    Client::Sqs(aws_sdk_sqs::Client::from_conf(config.build()))
}
