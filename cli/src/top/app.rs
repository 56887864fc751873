//! Holds what the screen shows, and changes it when a key is pressed.

use super::list::{Item, List, Query};
use crate::live::Link;
use crate::render::overview::OverviewObject;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use std::collections::BTreeSet;

/// The length limit of a filter.
const MAX_FILTER_CHARS: usize = 200;

#[derive(Default)]
pub struct App {
    pub overview: OverviewObject,
    pub link: Link,
    pub mode: Mode,
    list: Page,
    /// The endpoints of a node, service or network that was opened, with its name.
    opened: Option<(String, Page)>,
    /// The number of screen lines that the list may use.
    height: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    #[default]
    List,
    /// The user types a filter.
    Filter,
    /// The selected entry is shown in full.
    Details,
    Help,
}

/// A list with a selected entry.
#[derive(Debug, Default)]
pub struct Page {
    pub query: Query,
    /// The id of the selected entry. With `None`, the selection stays on the top row even if the order changes.
    chosen: Option<String>,
    /// The position of the selected entry in the list.
    pub at: usize,
    /// The first entry that is on the screen.
    pub first: usize,
}

/// Whether to keep running after a key.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    Stay,
    Quit,
}

impl App {
    pub fn page(&self) -> &Page {
        self.opened.as_ref().map_or(&self.list, |(_, page)| page)
    }

    fn page_mut(&mut self) -> &mut Page {
        self.opened.as_mut().map_or(&mut self.list, |(_, page)| page)
    }

    /// The name of the node, service or network whose endpoints are shown.
    pub fn opened(&self) -> Option<&str> {
        self.opened.as_ref().map(|(name, _)| name.as_str())
    }

    /// The list that the user has selected, even if an entry of it was opened.
    pub fn tab(&self) -> List {
        self.list.query.list
    }

    pub fn items(&self) -> Vec<Item<'_>> {
        self.page().query.items(&self.overview)
    }

    /// The selected entry; `None` if it does not exist any more.
    pub fn chosen(&self) -> Option<Item<'_>> {
        let (page, items) = (self.page(), self.items());
        match &page.chosen {
            Some(id) => items.into_iter().find(|item| item.id() == id.as_str()),
            None => items.first().copied(),
        }
    }

    pub fn refresh(&mut self, overview: OverviewObject, link: Link) {
        self.overview = overview;
        self.link = link;
    }

    /// Finds the selected entry in the current list, and scrolls to it. The list may use `height` lines.
    pub fn settle(&mut self, height: usize) {
        self.height = height;
        let items = self.items();
        let last = items.len().saturating_sub(1);
        let (at, chosen) = self.locate_selection(&items);
        let page = self.page_mut();
        page.at = at;
        page.chosen = chosen;
        // Scroll just far enough to show the selected entry, and never beyond the end of the list.
        let top_row_above = |bottom_row: usize| (bottom_row + 1).saturating_sub(height);
        let showing_selection = page.first.min(at).max(top_row_above(at));
        page.first = showing_selection.min(top_row_above(last));
    }

    /// The new values of `Page::at` and `Page::chosen`, after entries may have moved or been removed.
    fn locate_selection(&self, items: &[Item<'_>]) -> (usize, Option<String>) {
        let page = self.page();
        let Some(id) = &page.chosen else { return (0, None) };
        if let Some(at) = items.iter().position(|item| item.id() == id.as_str()) {
            return (at, Some(id.clone()));
        }
        let at = page.at.min(items.len().saturating_sub(1));
        if self.mode == Mode::Details {
            // The details of a removed entry stay open, and say that it is gone.
            return (at, Some(id.clone()));
        }
        // The selection moves to the entry that has taken the removed entry's row.
        (at, items.get(at).map(|item| item.id().into_owned()))
    }

    pub fn press(&mut self, key: KeyEvent) -> Next {
        let is_command = key.modifiers.intersects(KeyModifiers::CONTROL | KeyModifiers::ALT);
        match (self.mode, key.code) {
            (_, KeyCode::Char('c')) if key.modifiers.contains(KeyModifiers::CONTROL) => return Next::Quit,
            (_, KeyCode::Char(_)) if is_command => {}
            (Mode::Filter, code) => self.edit_filter(code),
            (Mode::List | Mode::Details | Mode::Help, KeyCode::Char('q')) => return Next::Quit,
            (Mode::Help, _) => self.mode = Mode::List,
            (Mode::List | Mode::Details, code) => self.navigate(code),
        }
        Next::Stay
    }

    fn edit_filter(&mut self, code: KeyCode) {
        let filter = &mut self.page_mut().query.filter;
        match code {
            KeyCode::Char(character) if filter.chars().count() < MAX_FILTER_CHARS => filter.push(character),
            KeyCode::Backspace => {
                filter.pop();
            }
            KeyCode::Esc => {
                filter.clear();
                self.mode = Mode::List;
            }
            KeyCode::Enter => self.mode = Mode::List,
            _ => {}
        }
    }

    fn navigate(&mut self, code: KeyCode) {
        let (at, height) = (self.page().at, self.height.max(1));
        match code {
            KeyCode::Char('?') => self.mode = Mode::Help,
            KeyCode::Char('/') => self.mode = Mode::Filter,
            KeyCode::Char('s') => {
                let query = &mut self.page_mut().query;
                query.order = query.order.next(query.list);
            }
            KeyCode::Enter => self.open(),
            KeyCode::Esc => self.go_back(),
            KeyCode::Tab | KeyCode::Right => self.change_list(1),
            // The tabs wrap around, so this is one to the left.
            KeyCode::BackTab | KeyCode::Left => self.change_list(List::ALL.len() - 1),
            KeyCode::Up => self.choose(at.saturating_sub(1)),
            KeyCode::Down => self.choose(at + 1),
            KeyCode::PageUp => self.choose(at.saturating_sub(height)),
            KeyCode::PageDown => self.choose(at + height),
            KeyCode::Home => {
                let page = self.page_mut();
                page.at = 0;
                page.chosen = None;
            }
            KeyCode::End => self.choose(usize::MAX),
            _ => {}
        }
    }

    /// Selects the entry at this index, or the last one.
    fn choose(&mut self, at: usize) {
        let items = self.items();
        let at = at.min(items.len().saturating_sub(1));
        let chosen = items.get(at).map(|item| item.id().into_owned());
        let page = self.page_mut();
        page.at = at;
        page.chosen = chosen;
    }

    fn open(&mut self) {
        let Some(item) = self.chosen() else { return };
        let id = item.id().into_owned();
        let name = match item {
            Item::Node(node) => node.hostname.clone(),
            Item::Service(service) => service.name.clone(),
            Item::Network(network) => network.name.clone(),
            Item::Endpoint(_) | Item::Problem(_) | Item::Event(_) => {
                self.page_mut().chosen = Some(id);
                self.mode = Mode::Details;
                return;
            }
        };
        let query = Query { list: List::Endpoints, of: Some(id), ..Query::default() };
        self.opened = Some((name, Page { query, ..Page::default() }));
    }

    /// Undoes one step: closes the details, then clears the filter, then closes what was opened.
    fn go_back(&mut self) {
        if self.mode == Mode::Details {
            self.mode = Mode::List;
            return;
        }
        let filter = &mut self.page_mut().query.filter;
        if filter.is_empty() {
            self.opened = None;
        } else {
            filter.clear();
        }
    }

    /// Moves `by` tabs to the right. After the last tab comes the first.
    fn change_list(&mut self, by: usize) {
        let at = List::ALL.iter().position(|list| *list == self.tab()).unwrap_or_default();
        let list = List::ALL.into_iter().cycle().nth(at + by).unwrap_or_default();
        let order = Some(self.list.query.order).filter(|order| order.applies_to(list)).unwrap_or_default();
        let query = Query { list, order, ..Query::default() };
        self.list = Page { query, ..Page::default() };
        self.opened = None;
        self.mode = Mode::List;
    }

    /// The nodes whose traffic is on the screen. Nodes that are down are skipped.
    pub fn nodes_with_traffic(&self) -> BTreeSet<String> {
        let items = match self.mode {
            Mode::Details => self.chosen().into_iter().collect(),
            Mode::List | Mode::Filter | Mode::Help => self.items(),
        };
        // Networks and services have the traffic of their endpoints.
        let (mut nodes, mut owners) = (BTreeSet::new(), BTreeSet::new());
        for item in items {
            match item {
                Item::Node(node) => nodes.insert(&node.id),
                Item::Network(network) => owners.insert(&network.id),
                Item::Service(service) => owners.insert(&service.id),
                Item::Endpoint(endpoint) => nodes.insert(&endpoint.node_id),
                Item::Problem(_) | Item::Event(_) => continue,
            };
        }
        let owned = self.overview.endpoints.iter().filter(|endpoint| {
            owners.contains(&endpoint.network_id) || owners.contains(&endpoint.service_id)
        });
        nodes.extend(owned.map(|endpoint| &endpoint.node_id));
        let pollable = self.overview.nodes.iter().filter(|node| node.endpoints > 0 && node.status != "down");
        pollable.map(|node| &node.id).filter(|id| nodes.contains(id)).cloned().collect()
    }
}
