// Generated from ../web/src by `scripts/console build`.
var y,Ve,Lt,A,le,Y,Ee,J,Le,me,pe,Ae,q=Symbol.for("pv"),ee={},te=[],At=/^m(i|n|o|s|text|space)$/,Me=Array.isArray,$e=te.slice,H=Object.assign;function D(t){t&&t.parentNode&&t.remove()}function j(t,e,n,o,r){var i={type:t,props:e,key:n,ref:o,__k:null,__:null,__b:0,__e:null,__c:null,constructor:q,__v:r||++Ve,__i:-1,__u:0};return!r&&y.vnode&&y.vnode(i),i}function x(t){return t.children}function Z(t,e){this.props=t,this.context=e,this.__g=0}function O(t,e){if(e!=null){for(var n;e<t.__k.length;e++)if((n=t.__k[e])&&n.__e)return n.__e;if(typeof t.type!="f\
unction"||t.props.__P)return null}return t.__&&O(t.__,t.__i+1)}function fe(t){(8&t.__g||(t.__g|=8,A.push(t),Y++))&&le==y.debounceRendering||((le=y.debounceRendering)||queueMicrotask)(De)}function De(){
try{for(var t,e,n,o,r,i,_,a=1;A.length;)if(y.__k&&y.__k(),A.length>a&&A.sort(Ee),t=A.shift(),a=A.length,t&&8&t.__g&&(r=t.__P)&&(o=(e=t.__v).__e,i=[],_=[],(n=H({constructor:q},e)).__v=e.__v+1,y.vnode&&
y.vnode(n),de(r,n,e,t.__n,r.namespaceURI,32&e.__u?[o]:null,i,o||O(e),32&e.__u,_),n.__v=e.__v,n.__.__k[n.__i]=n,Ue(i,n,_),e.__=e.__e=null,n.__e!=o))for(;(n=n.__)&&n.__c&&!n.props.__P;)n.__e=null,n.__k.
some(function(l){return l&&(n.__e=l.__e)})}finally{(Y=A.length)&&(le||queueMicrotask)(De)}}function He(t,e,n,o,r,i,_,a,l,p,c){var h,m,u,d,N,v,P,g=o.__k||te;for(Me(e)||(e=[e]),l=Mt(n,e,g,l,v=e.length),
h=0;h<v;h++)(u=n.__k[h])!=null&&(m=~u.__i&&g[u.__i]||ee,u.__i=h,P=de(t,u,m,r,i,_,a,l,p,c),d=u.__e,(m.ref!=u.ref||8&m.__u)&&(m.ref&&he(m.ref,null,u,m),u.ref&&c.push(u.ref,u.__c||d,u)),N=N||d,!(4&u.__u)||
u.__v&&l&&l==m.__e&&typeof u.type=="function"?typeof u.type=="function"&&P!==void 0?l=P:d&&(l=d.nextSibling):l=Oe(u,l,t,!m.__v),m.__&&(m.__=m.__e=null),u.__u&=-21);return n.__e=N,l}function Mt(t,e,n,o,r){
var i,_,a,l,p,c,h,m,u,d=n.length,N=d,v=0,P=0,g=t.__k=Array(r);for(i=0;i<r;i++)(_=e[i])!=null&&typeof _!="boolean"&&typeof _!="function"?(typeof _!="object"||_.constructor===String?_=g[i]=j(null,_):Me(
_)?_=g[i]=j(x,{children:_}):_.constructor===q&&_.__b?_=g[i]=j(_.type,_.props,_.key,_.ref,_.__v):g[i]=_,l=i+v,_.__=t,_.__b=t.__b+1,a=null,~(p=_.__i=$t(_,n,l,N))&&(N--,(a=n[p])&&(a.__u|=2)),a&&a.__v?(_.
__u|=16,p==l-1?v--:p==l+1?v++:p!=l&&(p>l?v--:v++,P=1)):(~p||(r>d?v--:r<d&&v++),typeof _.type!="function"&&(_.__u|=4))):g[i]=null;if(P){for(c=[],h=[],i=0;i<r;i++)if((_=g[i])&&16&_.__u){for(v=0,m=c.length;v<
m;)c[u=v+m>>1]<_.__i?v=u+1:m=u;c[v]=_.__i,h[i]=v+1}for(v=c.length;i--;)h[i]&&(h[i]==v?v--:g[i].__u|=4)}if(N)for(i=0;i<d;i++)!(a=n[i])||2&a.__u||(a.__e==o&&(o=O(a)),ge(a,a));return o}function Oe(t,e,n,o){
var r,i,_,a,l;if(typeof t.type=="function"){if(t.props.__P)return e;if(r=t.__k)for(i=0;i<r.length;i++)(_=r[i])&&(_.__=t,e=Oe(_,e,n,!1));return e}for(e&&!e.parentNode&&(e=O(t))&&!e.parentNode&&(e=null),
a=t.__e,l=e;l&&l.nodeType==8;)l=l.nextSibling;for(a!=l&&(!o&&n.moveBefore&&a.parentNode?n.moveBefore(a,e):n.insertBefore(a,e||null)),e=a;(e=e&&e.nextSibling)&&e.nodeType==8&&!e.data.startsWith("$s");)
;return e}function $t(t,e,n,o){var r,i=t.key,_=t.type,a=e[n],l=a&&!(2&a.__u);if(a===null&&i==null||l&&i==a.key&&_==a.type)return n;if(o>(l?1:0)){for(r=n-1;r>=0;r--)if((a=e[r])&&!(2&a.__u)&&i==a.key&&_==a.type)return r;
for(r=n+1;r<e.length;r++)if((a=e[r])&&!(2&a.__u)&&i==a.key&&_==a.type)return r}return-1}function we(t,e,n){n==null&&(n=""),e[0]=="-"?t.setProperty(e,n):t[e]=n}function z(t,e,n,o,r){var i,_;if(e=="styl\
e")if(typeof n=="string")t.style.cssText=n;else{if(typeof o=="string"&&(t.style.cssText=o=""),o)for(e in o)n&&e in n||we(t.style,e);if(n)for(e in n)o&&n[e]===o[e]||we(t.style,e,n[e])}else if(e[0]=="o"&&
e[1]=="n")typeof n!="function"&&(n=null),(t.__e||(t.__e={}))[e]=n,n&&typeof o=="function"||(_=pe[e]||(pe[e]=Dt(e)),(t.__a||(t.__a={}))[e]=me,i=e!=(e=e.replace(Le,"$1")),(e=e.slice(2))[0]<"a"&&(e=e.toLowerCase()),
n?t.addEventListener(e,_,i):t.removeEventListener(e,_,i));else{if(r=="http://www.w3.org/2000/svg")e=e.replace(/xlink(H|:h)/,"h").replace(/sName$/,"s");else if(e!="width"&&e!="height"&&e!="href"&&e!="l\
ist"&&e!="form"&&e!="tabIndex"&&e!="download"&&e!="rowSpan"&&e!="colSpan"&&e!="role"&&e!="popover"&&e in t)try{return void(t[e]=n??"")}catch{}if(typeof n=="function")return;n==null||n===!1&&e[4]!="-"?
t.removeAttribute(e):t.setAttribute(e,e=="popover"&&n==1?"":n)}}function Dt(t){return function(e){var n=this.__e;if(n){if(n=n[t],e[J]==null)e[J]=me++;else if(e[J]<this.__a[t])return;return n(y.event?y.
event(e):e)}}}function de(t,e,n,o,r,i,_,a,l,p){var c,h,m,u,d,N,v,P,g,C,b,ce,Ce,Te,M,Se,L,$,E=e.type;if(e.constructor!==q)return null;128&n.__u&&(l=32&n.__u,c=n.__c.__z)&&(e.__u|=l,h=i=[],c.nodeType==8?
a=X(c,i):i.push(c),a=i[0]||a),(c=y.__b)&&c(e);e:if(typeof E=="function"){m=_.length;try{if(P=e.props,g=(c=E.prototype)&&c.render,C=(c=E.contextType)&&o[c.__c],b=c?C?C.props.value:c.__:o,(u=n.__c)?(e.__c=
u,2&u.__g&&(u.__g|=1)):(g?e.__c=u=new E(P,b):(e.__c=u=new Z(P,b),u.constructor=E,u.render=Ot),C&&C.sub(u),u.state||(u.state={}),u.__n=o,u.__g|=8,u.__h=[],u.__k=[]),g&&(u.__s||(u.__s=u.state),E.getDerivedStateFromProps&&
(u.__s==u.state&&(u.__s=H({},u.__s)),H(u.__s,E.getDerivedStateFromProps(P,u.__s)))),d=u.props,N=u.state,u.__v=e,n.__c){if(P!==d&&g&&!E.getDerivedStateFromProps&&u.componentWillReceiveProps&&u.componentWillReceiveProps(
P,b),e.__v==n.__v&&!(8&u.__g)||!(4&u.__g)&&u.shouldComponentUpdate&&u.shouldComponentUpdate(P,u.__s,b)===!1){e.__v!=n.__v&&(u.props=P,u.state=u.__s,u.__g&=-9),e.__e=n.__e,e.__k=n.__k,e.__k.some(function(k){
k&&(k.__=e)}),te.push.apply(u.__h,u.__k),u.__k=[],u.__h.length&&_.push(u),a=O(n);break e}u.componentWillUpdate&&u.componentWillUpdate(P,u.__s,b),g&&u.componentDidUpdate&&u.__h.push(function(){u.componentDidUpdate(
d,N,v)})}else g&&!E.getDerivedStateFromProps&&u.componentWillMount&&u.componentWillMount(),g&&u.componentDidMount&&u.__h.push(u.componentDidMount);u.context=b,u.props=P,u.__P=t,u.__g&=-5,ce=y.__r,Ce=g?
1:25;do u.__g&=-9,ce&&ce(e),c=u.render(u.props,u.state=u.__s,u.context);while(8&u.__g&&--Ce);g&&(te.push.apply(u.__h,u.__k),u.__k=[]),u.state=u.__s,u.getChildContext&&(o=H({},o,u.getChildContext())),g&&
n.__c&&u.getSnapshotBeforeUpdate&&(v=u.getSnapshotBeforeUpdate(d,N)),Te=c&&c.type===x&&c.key==null?c.props.children:c,P.__P&&(c=a,r=(t=P.__P).namespaceURI,l=i=null,n.props&&n.props.__P!=t&&(n.__k.some(
function(k){k&&ge(k,k)}),n.__k=null),a=n.__k&&O(n,0)),a=He(t,Te,e,n,o,r,i,_,a,l,p),P.__P&&(e.__e=null,a=c),e.__u&=-161,h&&h.some(D),u.__h.length&&_.push(u),1&u.__g&&(u.__g&=-4)}catch(k){if(_.length=m,
e.__v=null,l||i)if(k&&k.then){if(e.__u|=128|l,i){for(~(L=i.indexOf(a||void 0))||(L=i.length);($=i[L-1])&&$.nodeType==8;)L--;for(;L<i.length;L++)if($=i[L])if(i[L]=null,M){if($==Se)break}else{if($.nodeType!=
8)break;$.data.startsWith("$s")&&(Se=X(M=$))}}if(!M){for(;a&&a.nodeType==8&&a.nextSibling;)a=a.nextSibling;M=a}(c=X(M=e.__c.__z||(e.__c.__z=M)))?(e.__e=M,a=c):e.__e=a,a=a&&a.nextSibling}else i&&i.some(
D);else e.__e=n.__e;e.__k||(e.__k=n.__k||[]),e.__k.some(function(ke){ke&&(ke.__=e)}),k&&k.then||Fe(e),(c=n.__c)&&c.__v!=e&&((e.__c=c).__v=e),y.__e(k,e,n)}}else a=e.__e=Ht(n.__e,e,n,o,r,i,_,l,p,t);return(c=
y.diffed)&&c(e),a}function X(t,e){if(t&&t.nodeType==8&&t.data.startsWith("$s"))for(var n=1;t=t.nextSibling;){if(t.nodeType==8){if(t.data.startsWith("$s"))n++;else if(t.data.startsWith("/$s")&&!--n)return t}
e&&e.push(t)}}function Fe(t){t&&(t.__c&&(t.__c.__g|=4),t.__k&&t.__k.some(Fe))}function Ue(t,e,n){for(var o=0;o<n.length;)he(n[o++],n[o++],n[o++]);y.__c&&y.__c(e,t),t.some(function(r){try{t=r.__h,r.__h=
[],t.some(function(i){i.call(r)})}catch(i){y.__e(i,r.__v)}})}function Ht(t,e,n,o,r,i,_,a,l,p){var c,h,m,u,d,N,v,P,g=n.props||ee,C=e.props,b=e.type;if(b=="svg"?r="http://www.w3.org/2000/svg":b=="math"?
r="http://www.w3.org/1998/Math/MathML":r||(r="http://www.w3.org/1999/xhtml"),i){for(c=0;c<i.length;c++)if((d=i[c])&&(b?d.localName==b:d.nodeType==3)){t=d,i[c]=null;break}}if(!t){if(P=p.ownerDocument||
document,!b)return P.createTextNode(C);t=P.createElementNS(r,b,C.is?C:p),a&&(y.__m&&y.__m(e,i),a=!1),i=null}if(b){if(p=b=="template"&&t.content||t,i=b=="textarea"&&C.defaultValue!=null?null:i&&$e.call(
p.childNodes),!a&&i)for(g={},c=0;c<t.attributes.length;c++)g[(d=t.attributes[c]).name]=d.value;for(c in g)d=g[c],c=="dangerouslySetInnerHTML"?m=d:c=="children"||c in C||c=="value"&&"defaultValue"in C||
c=="checked"&&"defaultChecked"in C||z(t,c,null,d,r);for(c in C)d=C[c],c=="children"?u=d:c=="dangerouslySetInnerHTML"?h=d:c=="value"?N=d:c=="checked"?v=d:a&&typeof d!="function"||g[c]===d||z(t,c,d,g[c],
r);h?(a||m&&(h.__html==m.__html||h.__html==t.innerHTML)||(t.innerHTML=h.__html),e.__k=[]):(m&&(t.textContent=""),(b=="foreignObject"||r=="http://www.w3.org/1998/Math/MathML"&&At.test(b))&&(r="http://w\
ww.w3.org/1999/xhtml"),He(p,u,e,n,o,r,i,_,i?i[0]:n.__k&&O(n,0),a,l),i&&i.some(D)),a&&b!="textarea"||(c="value",b=="progress"&&N==null?t.removeAttribute(c):N==null||N===t[c]&&(b!="progress"||N)||z(t,c,
N,g[c],r),c="checked",v!=null&&v!=t[c]&&z(t,c,v,g[c],r))}else g===C||a&&t.data==C||(t.data=C);return t}function he(t,e,n,o){try{typeof t=="function"?e?e.__x=t(e)||1:o&&(o=o.__c||o.__e)&&(e=o.__x)&&(o.
__x=null,typeof e=="function"?e():t(null)):t.current=e}catch(r){y.__e(r,n)}}function ge(t,e,n){var o,r,i,_;if(y.unmount&&y.unmount(t),!(o=t.ref)||o.current&&o.current!=t.__e||he(o,null,e,t),o=t.__c){if(o.
componentWillUnmount)try{o.componentWillUnmount()}catch(a){y.__e(a,e)}o.__P=o.__n=null}if(o=t.__k)for(_=0;_<o.length;_++)o[_]&&ge(o[_],e,typeof t.type!="function"||n&&!t.props.__P);n||((o=t.__c)&&(o=o.
__z)&&(r=X(o,i=[]))&&(o==t.__e&&i.some(D),D(r),D(o)),D(t.__e)),t.__e=t.__c=t.__=null}function Ot(t,e,n){return this.constructor(t,n)}function Re(t,e){var n,o,r,i;y.__&&y.__(t,e),e.nodeType==9&&(e=e.documentElement),
o=(n=t&&32&t.__u)?null:e.__k,e.__k=j(x,{children:[t]}),r=[],i=[],de(e,e.__k,o||ee,ee,e.namespaceURI,o?null:e.firstChild?$e.call(e.childNodes):null,r,o?o.__e:e.firstChild,n,i),Ue(r,e.__k,i),e.__k.props.
children=null}function Ie(t){function e(n){var o,r;return this.getChildContext||(o=new Set,(r={})[e.__c]=this,this.getChildContext=function(){return r},this.shouldComponentUpdate=function(i){this.props.value!=i.value&&
o.forEach(function(_){_.__g|=4,fe(_)})},this.sub=function(i){o.add(i);var _=i.componentWillUnmount;i.componentWillUnmount=function(){o.delete(i),_&&_.call(i)}}),n.children}return e.__c="__cC"+Ae++,e.__=
t,e.Provider=(e.Consumer=function(n,o){return n.children(o)}).contextType=e,e}y={__e:function(t,e,n,o){for(var r,i,_;e=e.__;)if((r=e.__c)&&(e=r.__v)&&!(1&r.__g)){r.__g|=4;try{if((_=(i=r.constructor)&&i.getDerivedStateFromError)&&r.setState(i.getDerivedStateFromError(t)),r.componentDidCatch&&
(r.componentDidCatch(t,o||{}),_=1),_&&8&r.__g)return void(r.__g|=2)}catch(a){t=a}}throw Y=0,t}},Ve=0,Lt=function(t){return t!=null&&t.constructor===q},Z.prototype.setState=function(t,e){var n=this.__s;
n&&n!=this.state||(n=this.__s=H({},this.state)),typeof t=="function"&&(t=t(H({},n),this.props)),t&&(H(n,t),this.__v&&(e&&this.__k.push(e),fe(this)))},Z.prototype.forceUpdate=function(t){this.__v&&(this.
__g|=4,t&&this.__h.push(t),fe(this))},Z.prototype.render=x,A=[],Y=0,Ee=function(t,e){return t.__v.__b-e.__v.__b},J=Symbol(),Le=/(PointerCapture)$|Capture$/i,me=0,pe={},Ae=0;var Je,S,Be,ye=Object.is,ne=0,je=[],oe=[],T=y,qe=T.__r,We=T.diffed,Ke=T.__c,Ge=T.unmount;function K(t){var e=Je++;T.__h&&T.__h(S,e,ne||t),ne=0;var n=S.__H||(S.__H={__:[],__h:[]});return n.__[e]||(n.__[e]=
{})}function G(t){return ne=1,Ft(tt,t)}function Ft(t,e,n){var o,r=K(2);return r.t=t,r.__c||(r.__=[n?n(e):tt(void 0,e),function(i){var _=(r.__N||r.__)[0],a=r.t(_,i);ye(_,a)||(r.__N=[a,r.__[1]],r.__c.setState(
{}))}],r.__c=S,S.__f||(S.__f=!0,S.shouldComponentUpdate=(o=S.shouldComponentUpdate,function(i,_,a){var l=this.__H;if(!l)return!0;var p=!1,c=this.props!=i;if(l.__.some(function(m){m.__N&&(p=!0,ye(m.__[0],
m.__N[0])||(c=!0))}),o){var h=o.call(this,i,_,a);return p?h||c:h}return!p||c}))),r.__}function w(t,e){var n=K(3);!T.__s&&et(n.__H,e)&&(n.__P=!0,n.__=t,n.u=e,S.__H.__h.push(n))}function I(t){return ne=5,Ut(function(){return{current:t}},[])}function Ut(t,e){var n=K(7);return et(n.__H,e)&&(n.__=t(),n.__H=e),n.__}function Ze(t){var e=S.context[t.__c],n=K(9);return n.c=t,e?(n.__==null&&(n.__=!0,e.sub(S)),e.props.value):t.__}function Xe(t){var e=K(10),n=G();return e.__=t,S.componentDidCatch||(S.componentDidCatch=function(o,r){e.__&&e.__(o,r),n[1](o)}),[n[0],function(){return n[1]()}]}function Ye(t){for(var e,n=[],o=function(){try{W(e)}catch(r){t?T.__e(r,{__:(e=e.__P)&&e.__v}):(e.__c=function(){throw r},n.push(e))}};e=oe.shift();)o();oe=n}function Rt(){var t;do for(Ye(1);t=je.shift();){
var e=t.__H;if(t.__P&&e)try{e.__h.some(W),e.__h.some(ve),e.__h=[]}catch(n){e.__h=[],T.__e(n,t.__v)}}while(oe.length)}T.__k=Ye,T.__r=function(t){qe&&qe(t);var e=t.__c,n=e.__H;n&&(S==e?e.__h=[]:(n.__h.some(
W),n.__h.some(ve)),n.__h=[],n.__.some(function(o){o.__N&&(o.__=o.__N),o.u=o.__N=void 0})),S=e,Je=0},T.diffed=function(t){We&&We(t);var e=t.__c;e&&e.__H&&(e.__H.__h.length&&ze(je.push(e)),e.__H.__.some(
function(n){n.u&&(n.__H=n.u)})),S=null},T.__c=function(t,e){e.some(function(n){try{n.__h.some(W),n.__h=n.__h.filter(function(o){return!o.__||ve(o)})}catch(o){n.__h=[function(){throw o}]}}),Ke&&Ke(t,e)},
T.unmount=function(t){Ge&&Ge(t);var e,n,o=t.__c;o&&o.__H&&(o.__H.__.some(function(r){try{if(r.__P&&r.__c){if(n===void 0){for(n=t.__;n&&(!n.__c||!n.__c.__P);)n=n.__;n=n&&n.__c}r.__P=n,ze(oe.push(r))}else
W(r)}catch(i){e=i}}),o.__H=void 0,e&&T.__e(e,o.__v))};var Qe=typeof requestAnimationFrame=="function";function It(t){var e=function(){clearTimeout(n),Qe&&cancelAnimationFrame(o),setTimeout(t)},n=setTimeout(
e,35),o=Qe&&requestAnimationFrame(e)}function ze(t){t!=1&&Be==T.requestAnimationFrame||((Be=T.requestAnimationFrame)||It)(Rt)}function W(t){var e=t.__c;typeof e=="function"&&(t.__c=void 0,e())}function ve(t){
t.__c=t.__()}function et(t,e){return!t||t.length!=e.length||e.some(function(n,o){return!ye(n,t[o])})}function tt(t,e){return typeof e=="function"?e(t):e}var Pe="navigated";function F(t,e={}){let n=new URLSearchParams;for(let[r,i]of Object.entries(e))i!=null&&i!==""&&n.set(r,String(i));let o=n.toString();return o?`${t}?${o}`:t}function re(t){return F(location.
pathname,{...nt(),...t})}function be(t,{replace:e=!1}={}){e?history.replaceState(null,"",t):history.pushState(null,"",t),dispatchEvent(new Event(Pe))}function nt(){return Object.fromEntries(new URLSearchParams(
location.search))}function U(){let[,t]=G(location.href);return w(()=>{let e=()=>t(location.href);e();for(let n of[Pe,"popstate"])addEventListener(n,e);return()=>{for(let n of[Pe,"popstate"])removeEventListener(
n,e)}},[]),nt()}function ot(t){document.addEventListener("click",e=>{let o=(e.target instanceof Element?e.target.closest("a"):null)?.getAttribute("href"),r=!(e.ctrlKey||e.metaKey||e.shiftKey||e.altKey);
!o||!r||!t(o.split("?")[0])||(e.preventDefault(),be(o))})}var Bt=2e3,qt=5e3,rt="changed",B=class extends Error{status;constructor(e,n){super(n),this.status=e}},Wt=t=>t instanceof B?t:new B(0,t.message);async function Kt(t,e,n){let o,r;try{o=await fetch(`${location.
origin}/api/${t}`,e),r=await o.text()}catch{throw new B(0,n)}if(!o.ok)throw new B(o.status,r.trim());return JSON.parse(r)}function Gt(t,e,n){return Kt(F(t,e),{signal:n},"The node is not responding.")}function ie(t,e,{intervalMs:n=Bt,keepsData:o=!1}={}){let r=t&&F(t,e),[i,_]=G({});return w(()=>{if(!r)return;let a=0,l,p=async()=>{clearTimeout(a),l?.abort();let h=new AbortController;l=h,n&&(a=setTimeout(
()=>h.abort(),qt));let m=!1;try{let u=await Gt(r,{},h.signal);if(l!==h)return;_({url:r,data:u,loadedMs:Date.now()})}catch(u){if(l!==h)return;let d=Wt(u);m=d.status===401||d.status===403;let N=m||d.status===
404;_(v=>v.url===r&&!N?{...v,error:d}:{url:r,error:d})}clearTimeout(a),n&&!m&&!document.hidden&&(a=setTimeout(p,n))},c=()=>{n&&!document.hidden&&p()};return p(),addEventListener(rt,p),document.addEventListener(
"visibilitychange",c),()=>{clearTimeout(a),l?.abort(),l=void 0,removeEventListener(rt,p),document.removeEventListener("visibilitychange",c)}},[r,n]),i.url===r||o?i:{}}var Qt=Symbol.for("pv"),zt=0;function s(t,e,n,o,r,i){e||(e={});var _,a,l=e;if("ref"in l&&typeof t!="function")for(a in l={},e)a=="ref"?_=e[a]:l[a]=e[a];var p={type:t,props:l,key:n,ref:_,__k:null,__:null,__b:0,__e:null,__c:null,constructor:Qt,
__v:--zt,__i:-1,__u:0};return(r||i)&&(p.__source=r,p.__self=i),y.vnode&&y.vnode(p),p}function R({notes:t}){return s(x,{children:t.map(({level:e,text:n})=>s("span",{class:`note ${e}`,children:n},n))})}function se({name:t,page:e}){let n=s("bdi",{class:"name",children:t});return e?s("a",
{href:F(e,{name:t}),children:n}):n}function Jt({text:t}){let e=t.split("`");return s(x,{children:e.map((n,o)=>o%2===1?s("code",{children:n},n):n)})}function ae({error:t}){return t?s("p",{class:"error",role:"alert",children:s(Jt,{text:t.message})}):null}function it({nodes:t=[]}){return t.length>0?s("p",{class:"caution",children:["This page is inco\
mplete: no response from node ",t.join(", "),"."]}):null}var ue=new Intl.NumberFormat("en",{maximumFractionDigits:0}),st=new Intl.NumberFormat("en",{maximumSignificantDigits:3}),jt=new Intl.DateTimeFormat("sv",{dateStyle:"short",timeStyle:"medium"}),Q=t=>e=>e==
null?"\u2013":t(e),V=Q(ue.format),Tn=Q(t=>(t<100?st:ue).format(t)),Sn=Q(t=>{let e=["B","KiB","MiB","GiB","TiB"],n=Math.min(Math.floor(Math.log2(Math.max(t,1))/10),e.length-1),o=t/1024**n;return`${(o<1e3?
st:ue).format(o)} ${e[n]}`}),kn=Q(t=>t<120?`${Math.floor(t)} s`:t<7200?`${Math.floor(t/60)} min`:t<172800?`${Math.floor(t/3600)} h`:`${ue.format(Math.floor(t/86400))} days`),at=Q(t=>Number.isNaN(new Date(
t).getTime())?String(t):jt.format(t));var Ne=Ie({isStale:!1}),xe=()=>Ze(Ne);function f({title:t,kind:e,notes:n=[],actions:o,children:r}){let{session:i,isStale:_}=xe(),a=i?.health,l=a&&!["good","notice"].includes(a.level)?a.text:"",p=_?"Out of date":l;return w(()=>{document.title=
[p,t,"Kontiki"].filter(Boolean).join(" - ")},[p,t]),s(x,{children:[s("div",{class:"heading",children:[s("h1",{children:[e&&s("span",{class:"kind",children:[e," "]}),s("bdi",{children:t})]}),s(R,{notes:n}),
o&&s("div",{class:"actions",children:o})]}),r]})}function ut({state:{data:t,error:e},children:n}){let{isStale:o}=xe(),r=o&&e?.status===0;return s(x,{children:[!r&&s(ae,{error:e}),t!==void 0?n(t):!e&&s("p",{class:"hint loading",children:"Loading\u2026"})]})}function _t(){return s(f,{title:"Access",children:null})}function ct(){return s(f,{title:"Connections",children:null})}function lt(){return s(f,{title:"Events",children:null})}function pt(){return s(f,{title:"Exchange",children:null})}function ft(){return s(f,{title:"Exchanges",children:null})}function mt(){return s(f,{title:"Group",children:null})}function dt(){return s(f,{title:"Groups",children:null})}function ht(){return s(f,{title:"History",children:null})}function gt(){return s(f,{title:"Messages",children:null})}function yt(){return s(f,{title:"Overview",children:null})}function vt(){return s(f,{title:"Queue",children:null})}function Pt(){return s(f,{title:"Queues",children:null})}function bt(){return s(f,{title:"Schema",children:null})}function Nt(){return s(f,{title:"Schemas",children:null})}var Xt=200;function Yt({column:t}){let{title:e,sort:n,hint:o,isNumber:r}=t,{sort:i="name"}=U(),_=i.replace(/^-/,""),a=n?.replace(/^-/,"")===_,[l,p]=i===_?["ascending",`-${_}`]:["descending",_],c=re({sort:a?
p:n,page:null});return s("th",{scope:"col",class:r?"number":void 0,title:o,"aria-sort":a?l:void 0,children:n?s("a",{href:c,children:e}):e})}function en({column:t,row:e}){let n=t.cell(e),o=n==="\u2013"||
n==="0"||n==="0 B";return s("td",{class:`${t.isNumber?"number":""} ${o?"muted":""}`,children:n})}function tn({label:t,columns:e,rows:n,rowKey:o,empty:r}){if(n.length===0)return s("p",{class:"empty",children:r});
let[i,..._]=e;return s("section",{class:"table","aria-label":t,tabIndex:0,children:s("table",{children:[s("thead",{children:s("tr",{children:e.map(a=>s(Yt,{column:a},a.title))})}),s("tbody",{children:n.
map(a=>s("tr",{children:[s("th",{scope:"row",children:i.cell(a)}),_.map(l=>s(en,{column:l,row:a},l.title))]},o(a)))})]})})}function nn({label:t,children:e}){let{search:n=""}=U(),o=I(null),r=I(0);w(()=>{
o.current&&o.current!==document.activeElement&&(o.current.value=n)},[n]),w(()=>()=>clearTimeout(r.current),[]);let i=()=>be(re({search:o.current?.value,page:null}),{replace:!0});return s("div",{class:"\
toolbar",children:[s("input",{ref:o,type:"search","aria-label":t,placeholder:t,onInput:()=>{clearTimeout(r.current),r.current=setTimeout(i,Xt)}}),e]})}function on({page:t,pages:e}){if(e<2)return null;
let n=(o,r)=>o>=1&&o<=e?s("a",{href:re({page:o}),children:r}):s("span",{children:r});return s("nav",{class:"pager","aria-label":"Pages of the list",children:[n(t-1,"Previous"),s("span",{children:["Pag\
e ",V(t)," of ",V(e)]}),n(t+1,"Next")]})}function xt({path:t,params:e,empty:n,...o}){let{search:r,sort:i,page:_,size:a}=U(),l={...e,search:r,sort:i,page:_,size:a},p=ie(t,l,{keepsData:!0}),{found:c,total:h}=p.
data??{};return s(x,{children:[s(nn,{label:`Search ${o.label.toLowerCase()}`,children:s("p",{class:"hint",role:"status",children:p.data&&(c===h?`${V(h)} in total`:`${V(c)} of ${V(h)}`)})}),s(ut,{state:p,
children:m=>s(x,{children:[s(it,{nodes:m.silent}),s(tn,{...o,rows:m.rows,empty:m.total>0?"Nothing matches.":n}),s(on,{page:m.page,pages:m.pages})]})})]})}var rn=[{title:"Shard",sort:"name",cell:t=>s(x,{children:[s(se,{name:t.name}),s(R,{notes:t.notes})]})},{title:"Leader",sort:"leader",hint:"Node that leads the shard",cell:t=>V(t.leader)},{title:"Repli\
cas",sort:"-trouble",hint:"Nodes that host a replica",cell:t=>s(R,{notes:t.replicas})},{title:"Partitions",sort:"-partitions",hint:"Partitions and queues",isNumber:!0,cell:t=>V(t.partitions)},{title:"\
Term",sort:"-term",hint:"Raft term; increases with every election",isNumber:!0,cell:t=>V(t.term)}];function Ct(){return s(f,{title:"Shards",children:[s("p",{class:"hint",children:"Each partition and q\
ueue belongs to a shard: a Raft group with replicas on several nodes. The leader handles all writes."}),s(xt,{path:"shards",label:"Shards",columns:rn,rowKey:t=>t.name,empty:"Viewing shards requires pe\
rmission to describe the cluster."})]})}function Tt(){return s(f,{title:"Stream",children:null})}function St(){return s(f,{title:"Subscriptions",children:null})}function kt(){return s(f,{title:"Topic",children:null})}function wt(){return s(f,{title:"Topics",children:null})}function Vt(){return s(f,{title:"Transactions",children:null})}var _e={"/":{Component:yt},"/queues":{Component:Pt},"/queue":{Component:vt,parent:"/queues"},"/topics":{Component:wt},"/topic":{Component:kt,parent:"/topics"},"/groups":{Component:dt},"/group":{Component:mt,
parent:"/groups"},"/subscriptions":{Component:St},"/exchanges":{Component:ft},"/exchange":{Component:pt,parent:"/exchanges"},"/messages":{Component:gt},"/events":{Component:lt},"/stream":{Component:Tt,
parent:"/events"},"/schemas":{Component:Nt},"/schema":{Component:bt,parent:"/schemas"},"/transactions":{Component:Vt},"/connections":{Component:ct},"/access":{Component:_t},"/history":{Component:ht},"\
/shards":{Component:Ct}},Et=[[["/","Overview"],["/history","History"],["/messages","Find a message"]],[["/queues","Queues"],["/exchanges","Exchanges"],["/topics","Topics"],["/groups","Groups"],["/subs\
criptions","Subscriptions"]],[["/events","Events"],["/schemas","Schemas"],["/transactions","Transactions"]],[["/connections","Connections"],["/access","Access"],["/shards","Shards"]]];function sn(){let t=_e[location.pathname].parent??location.pathname;return s("nav",{class:"pages","aria-label":"Pages",children:Et.map(e=>s("ul",{children:e.map(([n,o])=>s("li",{children:s("a",{href:n,
"aria-current":n===t?"page":void 0,children:o})},n))},e[0][0]))})}function an({state:{data:t,error:e,loadedMs:n}}){if(!e)return null;let o=e.status===0&&t?`Node ${t.node} is not responding.`:e.message,
r=e.status===401||e.status===403;return s("p",{class:"banner",role:"alert",children:[o,r&&" Reload the page to log in.",t&&` Showing data from ${at(n)}.`]})}function un(){let[t]=Xe(console.error),{Component:e}=_e[location.
pathname];return t?s(ae,{error:t}):s(e,{})}function _n(){let{name:t=""}=U(),e=ie("session"),{data:n,error:o}=e,r=I(null),i=`${location.pathname}?${t}`,_=I(i);return w(()=>{_.current!==i&&(_.current=i,
r.current?.focus({preventScroll:!0}),scrollTo(0,0))},[i]),s(Ne.Provider,{value:{session:n,isStale:o!==void 0},children:[s("header",{class:o&&"stale",children:[s("a",{class:"skip",href:"#content",children:"\
Skip to content"}),s("a",{class:"brand",href:"/",children:[s("img",{src:"/icon.svg",alt:"",width:"24",height:"24"}),"Kontiki"]}),s("p",{class:"health",role:"status",children:n?.health&&!o&&s("a",{href:"\
/",children:s(R,{notes:[n.health]})})}),s(sn,{})]}),s("main",{ref:r,id:"content",tabIndex:-1,children:[s(an,{state:e}),s("div",{class:o&&"stale",children:s(un,{},i)})]}),s("footer",{children:[s("p",{children:[
n&&`Served by node ${n.node}, Kontiki ${n.version}. `,n?.user&&s(x,{children:["Logged in as ",s(se,{name:n.user}),"."," "]}),n?.write_refusal&&`Read-only: ${n.write_refusal}.`]}),s("p",{children:[s("a",
{href:"/metrics",children:"Metrics"})," ",s("a",{href:"/readyz",children:"Readiness"})]})]})]})}document.addEventListener("keydown",t=>{let e=t.target instanceof Element&&t.target.matches("input, text\
area, select"),n=document.querySelector("[type=search]");t.key!=="/"||e||t.ctrlKey||t.metaKey||!n||(t.preventDefault(),n.focus())});ot(t=>Object.hasOwn(_e,t));Re(s(_n,{}),document.getElementById("cons\
ole"));
/*
diff 10.0.1

BSD 3-Clause License

Copyright (c) 2009-2015, Kevin Decker <kpdecker@gmail.com>
All rights reserved.

Redistribution and use in source and binary forms, with or without
modification, are permitted provided that the following conditions are met:

1. Redistributions of source code must retain the above copyright notice, this
   list of conditions and the following disclaimer.

2. Redistributions in binary form must reproduce the above copyright notice,
   this list of conditions and the following disclaimer in the documentation
   and/or other materials provided with the distribution.

3. Neither the name of the copyright holder nor the names of its
   contributors may be used to endorse or promote products derived from
   this software without specific prior written permission.

THIS SOFTWARE IS PROVIDED BY THE COPYRIGHT HOLDERS AND CONTRIBUTORS "AS IS"
AND ANY EXPRESS OR IMPLIED WARRANTIES, INCLUDING, BUT NOT LIMITED TO, THE
IMPLIED WARRANTIES OF MERCHANTABILITY AND FITNESS FOR A PARTICULAR PURPOSE ARE
DISCLAIMED. IN NO EVENT SHALL THE COPYRIGHT HOLDER OR CONTRIBUTORS BE LIABLE
FOR ANY DIRECT, INDIRECT, INCIDENTAL, SPECIAL, EXEMPLARY, OR CONSEQUENTIAL
DAMAGES (INCLUDING, BUT NOT LIMITED TO, PROCUREMENT OF SUBSTITUTE GOODS OR
SERVICES; LOSS OF USE, DATA, OR PROFITS; OR BUSINESS INTERRUPTION) HOWEVER
CAUSED AND ON ANY THEORY OF LIABILITY, WHETHER IN CONTRACT, STRICT LIABILITY,
OR TORT (INCLUDING NEGLIGENCE OR OTHERWISE) ARISING IN ANY WAY OUT OF THE USE
OF THIS SOFTWARE, EVEN IF ADVISED OF THE POSSIBILITY OF SUCH DAMAGE.

preact 11.3.0

The MIT License (MIT)

Copyright (c) 2015-present Jason Miller

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all
copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE
SOFTWARE.

uplot 1.6.32

The MIT License (MIT)

Copyright (c) 2022 Leon Sorokin

Permission is hereby granted, free of charge, to any person obtaining a copy
of this software and associated documentation files (the "Software"), to deal
in the Software without restriction, including without limitation the rights
to use, copy, modify, merge, publish, distribute, sublicense, and/or sell
copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in
all copies or substantial portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR
IMPLIED, INCLUDING BUT NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY,
FITNESS FOR A PARTICULAR PURPOSE AND NONINFRINGEMENT. IN NO EVENT SHALL THE
AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES OR OTHER
LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM,
OUT OF OR IN CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN
THE SOFTWARE.
*/
