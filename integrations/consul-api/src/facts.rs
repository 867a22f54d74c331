//! The two parameters with which `rutter run` states what its checks mean. Consul has neither. Decision 0087.

use catalog::fact_texts::set_fact;
use catalog::format::add_fact_of_wrapper;
use gocompat::quote;
use model::{Check, Ending, EndingKind, Fact, Registration};
use rutter_http::problem::Problem;
use rutter_http::target::Query;

/// Marks the check that `?heartbeat=ID` names as the heartbeat of a wrapper.
pub fn add_heartbeat(registration: &mut Registration, query: &Query) -> Result<(), Problem> {
    let Registration { instance, checks, .. } = registration;
    let Some(id) = query.given("heartbeat") else {
        checks.iter_mut().for_each(|check| add_fact_of_wrapper(check, &instance.id));
        return Ok(());
    };

    let Some(check) = checks.iter_mut().find(|it| it.id.as_str() == id && it.kind == "ttl") else {
        return Err(Problem::Bad(format!(
            "Invalid value for heartbeat: the service has no TTL check with the ID {}",
            quote(id)
        )));
    };

    set_fact(check, Fact::Heartbeat { has_expired: false });
    Ok(())
}

/// Makes a check the report of `?ending=KIND`. Its notes say for people how the program has ended.
pub fn add_ending(check: &mut Check, query: &Query) -> Result<(), Problem> {
    let Some(name) = query.given("ending") else {
        add_fact_of_wrapper(check, &check.instance.clone());
        return Ok(());
    };

    let Some(kind) = EndingKind::ALL.into_iter().find(|kind| kind.name() == name) else {
        let known = EndingKind::ALL.map(EndingKind::name).join(", ");
        return Err(Problem::Bad(format!(
            "Invalid value for ending: {}; use one of {known}",
            quote(name)
        )));
    };
    if check.instance.is_empty() {
        return Err(Problem::bad("An ending needs the ServiceID of its instance"));
    }

    let ending = Ending::reported(kind, &check.notes);
    set_fact(check, Fact::Ended(ending));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::fact_texts::{HEARTBEAT_NAME, report_name};
    use model::Instance;

    fn check(id: &str, name: &str) -> Check {
        let mut check = Check { id: id.into(), name: name.into(), ..Check::default() };
        check.kind = "ttl".into();
        check.notes = "exited with status 7".into();
        check
    }

    #[test]
    fn a_heartbeat_is_stated_or_has_the_id_and_the_name_of_0_3() {
        for (query, id, name, expected) in [
            ("heartbeat=beat", "beat", "any", Some(true)),
            ("", "run:web", HEARTBEAT_NAME, Some(true)),
            ("", "run:other", HEARTBEAT_NAME, Some(false)),
            ("", "run:web", "mine", Some(false)),
            ("heartbeat=absent", "beat", "any", None),
        ] {
            let instance = Instance { id: "web".into(), ..Instance::default() };
            let mut given = Registration { instance, checks: vec![check(id, name)], token: None };

            let added = add_heartbeat(&mut given, &Query::parse(query).unwrap());
            assert_eq!(
                added.ok().map(|()| given.checks[0].is_heartbeat()),
                expected,
                "{query} {id}"
            );
        }
    }

    #[test]
    fn an_ending_is_stated_or_has_the_id_and_the_name_of_0_3() {
        let crashed = report_name(EndingKind::Crashed);
        let ending = |kind| Ok(Some(Ending::reported(kind, "exited with status 7")));

        for (query, id, instance, expected) in [
            ("ending=stopped", "any", "web", ending(EndingKind::Stopped)),
            ("", "run:web:end", "web", ending(EndingKind::Crashed)),
            ("", "mine", "web", Ok(None)),
            ("ending=exploded", "any", "web", Err(())),
            ("ending=crashed", "any", "", Err(())),
        ] {
            let mut given = Check { instance: instance.into(), ..check(id, crashed) };

            let added = add_ending(&mut given, &Query::parse(query).unwrap());
            assert_eq!(added.map(|()| Ending::of(&given)).map_err(drop), expected, "{query} {id}");
        }
    }
}
