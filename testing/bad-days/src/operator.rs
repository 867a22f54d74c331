//! The operator after the last mishap. Where the product says that someone must act, the test does exactly that.

use std::time::Duration;

use anyhow::Result;
use blackbox::wait::let_pass;

use crate::cast::Node;
use crate::chronicle::{Episode, Refusal, Span, Trouble, TroubleSpan};
use crate::stage::Stage;

/// How long the operator lets the cluster recover by itself.
const FIRST_LOOK: Duration = Duration::from_secs(10);

/// A message counts only if it is still being repeated after that, within this time.
const SECOND_LOOK: Duration = Duration::from_secs(8);

/// The name of the operator's work among the episodes of a chronicle.
pub const ADVICE: &str = "advice";

/// A message of the product, and what it tells the operator to do.
struct Advice {
    message: &'static str,
    /// What the same node must say too, if other nodes print the message as well.
    symptom: Option<&'static str>,
    remedy: Remedy,
}

enum Remedy {
    /// A command for the whole cluster.
    Command(&'static [&'static str]),
    /// `troubleshooting.md`: stop the node that has printed the message, move its data away, and start it.
    Reset,
}

impl Advice {
    const fn new(message: &'static str, remedy: Remedy) -> Advice {
        Advice { message, symptom: None, remedy }
    }

    fn is_in(&self, messages: &str) -> bool {
        messages.contains(self.message)
            && self.symptom.is_none_or(|symptom| messages.contains(symptom))
    }
}

const ALL_ADVICE: &[Advice] = &[
    Advice::new("rutter operator reset-time", Remedy::Command(&["operator", "reset-time"])),
    Advice::new(
        "rutter connect ca rotate -force-without-cross-signing",
        Remedy::Command(&["connect", "ca", "rotate", "-force-without-cross-signing"]),
    ),
    Advice::new("an operator removed this server from its cluster", Remedy::Reset),
    Advice {
        symptom: Some("There is no leader"),
        ..Advice::new("already has the data of another cluster", Remedy::Reset)
    },
    Advice::new("this server is a clone of", Remedy::Reset),
    Advice {
        symptom: Some("There is no leader"),
        ..Advice::new("has data from before a recovery", Remedy::Reset)
    },
];

/// Follows the advice that the nodes keep giving. Returns when the last mishap or the last remedy ended.
pub fn follow_advice(stage: Stage, morning: Duration) -> Result<Duration> {
    let Stage { site, diary, .. } = stage;
    let mut last_act = diary.now();

    let_pass(FIRST_LOOK);
    let first_look = diary.now();
    let read_so_far = Node::ALL.map(|node| site.machine(node).log().len());
    let_pass(SECOND_LOOK);

    let mut messages =
        Node::ALL.map(|node| messages_since(stage, node, read_so_far[node as usize], first_look));

    for advice in ALL_ADVICE {
        let has_said_it = |node: &Node| advice.is_in(&messages[*node as usize]);
        let Some(node) = Node::ALL.into_iter().find(has_said_it) else { continue };
        diary.note(format!("{node} says \"{}\"", advice.message));

        let outcome = apply(stage, &advice.remedy, node, morning);
        if let Remedy::Reset = advice.remedy {
            // Its other messages were about the data that it no longer has.
            messages[node as usize].clear();
        }

        if let Err(error) = &outcome {
            diary.note(format!("the advice does not work: {error:#}"));

            let refusal = Refusal {
                mishap: ADVICE.to_owned(),
                at: diary.now(),
                error: format!("{error:#}"),
                is_final: true,
            };
            diary.chronicle().refusals.push(refusal);
        }

        // The time for recovery begins again.
        let span = diary.since(last_act);
        let episode = Episode { mishap: ADVICE.to_owned(), span, is_complete: outcome.is_ok() };
        diary.chronicle().mishaps.push(episode);
        last_act = span.to;
    }

    Ok(last_act)
}

/// What a node has logged after this many bytes, and what its `operator health` has said after this time.
fn messages_since(stage: Stage, node: Node, log_offset: usize, time: Duration) -> String {
    let log = stage.site.machine(node).log();
    let mut messages = log.get(log_offset..).unwrap_or_default().to_owned();

    for report in &stage.diary.chronicle().health_reports {
        if report.server == node && report.span.from >= time {
            messages += &report.texts().join("\n");
        }
    }

    messages
}

fn apply(stage: Stage, remedy: &Remedy, node: Node, morning: Duration) -> Result<()> {
    match remedy {
        Remedy::Command(words) => stage.site.operate(words).map(drop),
        Remedy::Reset => {
            let outage = stage.site.machine(node).kill()?;
            outage.wipe()?;
            let prepared = stage.site.prepare_new_node(node);

            // The node has been out of the cluster since some mishap, and has said so.
            let span = Span { from: morning, to: stage.diary.now() };
            stage
                .diary
                .chronicle()
                .troubles
                .push(TroubleSpan { trouble: Trouble::Left(node), span });
            prepared
        }
    }
}
