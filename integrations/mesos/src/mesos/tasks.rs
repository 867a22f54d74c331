//! The tasks of a cluster, sorted by id.
//!
//! There are thousands, and whole reads are compared with them: a sorted list is small, and two of them are compared
//! in one pass.

use super::task::Task;
use model::Text;
use std::sync::Arc;

/// The tasks, each id and framework once.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Tasks(Vec<Arc<Task>>);

/// What a task is known by: its id, and its framework's, because only those together are unique.
pub type Key<'t> = (&'t Text, &'t Text);

/// The key of a task.
pub fn key(task: &Task) -> Key<'_> {
    (&task.id, &task.framework)
}

impl Tasks {
    /// Of several tasks with the same key, the last one counts.
    pub fn new(mut tasks: Vec<Arc<Task>>) -> Tasks {
        tasks.sort_by(|one, other| key(one).cmp(&key(other)));
        tasks.dedup_by(|later, first| {
            let is_same = key(later) == key(first);
            if is_same {
                std::mem::swap(later, first);
            }
            is_same
        });
        Tasks(tasks)
    }

    /// The tasks in the order of their ids.
    pub fn iter(&self) -> std::slice::Iter<'_, Arc<Task>> {
        self.0.iter()
    }

    /// The tasks with an id, one for each framework.
    pub fn with_id(&self, id: &Text) -> impl Iterator<Item = &Arc<Task>> {
        self.0[self.0.partition_point(|task| task.id < *id)..]
            .iter()
            .take_while(move |task| task.id == *id)
    }

    /// The tasks whose ids begin with this text.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = &Task> {
        let first = self.0.partition_point(|task| task.id.as_str() < prefix);

        self.0[first..].iter().map(Arc::as_ref).take_while(move |task| task.id.starts_with(prefix))
    }

    /// The task with a key.
    pub fn get(&self, key: Key<'_>) -> Option<&Task> {
        Some(&self.0[self.find(key).ok()?])
    }

    /// The task with a key, for changing it.
    pub fn get_mut(&mut self, key: Key<'_>) -> Option<&mut Arc<Task>> {
        let at = self.find(key).ok()?;
        Some(&mut self.0[at])
    }

    /// Adds or replaces a task.
    pub fn insert(&mut self, task: Arc<Task>) {
        match self.find(key(&task)) {
            Ok(at) => self.0[at] = task,
            Err(at) => self.0.insert(at, task),
        }
    }

    /// Removes a task; returns whether it was there.
    pub fn remove(&mut self, key: Key<'_>) -> bool {
        let found = self.find(key);
        found.map(|at| self.0.remove(at)).is_ok()
    }

    /// Removes and returns the tasks for which this holds.
    pub fn extract(&mut self, holds: impl Fn(&Task) -> bool) -> Vec<Arc<Task>> {
        self.0.extract_if(.., |task| holds(task)).collect()
    }

    /// Takes over the tasks of `former` that are equal, so that nothing that was made of them is made again. Returns
    /// the tasks that are new or changed, and those of `former` that are missing.
    pub fn share(&mut self, former: &Tasks) -> (Vec<Arc<Task>>, Vec<Arc<Task>>) {
        let mut changed = Vec::new();
        let mut missing = Vec::new();
        let mut former = former.iter().peekable();
        for task in &mut self.0 {
            missing.extend(
                std::iter::from_fn(|| former.next_if(|known| key(known) < key(task))).cloned(),
            );
            match former.next_if(|known| key(known) == key(task)) {
                Some(known) if Arc::ptr_eq(known, task) || known == task => {
                    *task = Arc::clone(known)
                }
                _ => changed.push(Arc::clone(task)),
            }
        }
        missing.extend(former.cloned());
        (changed, missing)
    }

    /// Adds tasks with other keys.
    pub fn add(&mut self, mut more: Vec<Arc<Task>>) {
        more.append(&mut self.0);
        *self = Tasks::new(more);
    }

    fn find(&self, desired: Key<'_>) -> Result<usize, usize> {
        self.0.binary_search_by(|task| key(task).cmp(&desired))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(id: &str, framework: &str, name: &str) -> Arc<Task> {
        let id = id.into();
        let framework = framework.into();
        let name = name.into();
        Arc::new(Task { id, framework, name, ..Task::default() })
    }

    fn names(tasks: &Tasks) -> Vec<&str> {
        tasks.iter().map(|task| task.name.as_str()).collect()
    }

    #[test]
    fn tasks_are_unique_by_id_and_framework() {
        let mut tasks = Tasks::new(vec![
            task("b", "f", "b"),
            task("a", "g", "a in g"),
            task("a", "f", "old"),
            task("a", "f", "new"),
        ]);
        assert_eq!(names(&tasks), ["new", "a in g", "b"]);
        tasks.insert(task("a", "g", "other"));
        tasks.insert(task("aa", "f", "aa"));
        assert_eq!(names(&tasks), ["new", "other", "aa", "b"]);
        assert!(
            tasks.remove((&"a".into(), &"f".into())) && !tasks.remove((&"b".into(), &"g".into()))
        );
        assert_eq!(tasks.extract(|task| task.id == "b").len(), 1);
        assert_eq!(names(&tasks), ["other", "aa"]);
    }

    #[test]
    fn equal_tasks_are_shared() {
        let former =
            Tasks::new(vec![task("a", "f", "x"), task("b", "f", "x"), task("d", "f", "x")]);
        let mut tasks =
            Tasks::new(vec![task("b", "f", "x"), task("c", "f", "x"), task("d", "f", "y")]);
        let (changed, missing) = tasks.share(&former);
        assert_eq!(changed, tasks.0[1..]);
        assert!(Arc::ptr_eq(&tasks.0[0], &former.0[1]));
        tasks.add(missing);
        assert_eq!(names(&tasks), ["x", "x", "x", "y"]);
    }
}
